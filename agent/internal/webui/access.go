package webui

import (
	"errors"
	"net/http"
	"strings"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/base/phrase"
)

// builtInIDs is the prefix of the IDs of the anonymous token and the built-in policies.
const builtInIDs = "00000000-0000-0000-0000-0000000000"

// isBuiltIn reports whether id belongs to a token or policy that cannot be deleted.
func isBuiltIn(id string) bool { return strings.HasPrefix(id, builtInIDs) }

// withACLs wraps a view of tokens or policies. If the ring has no ACLs, it explains how to enable them.
func (v *request) withACLs(view func() error) func() error {
	return func() error {
		err := view()
		var e *backend.Error
		if !errors.As(err, &e) || e.Code != backend.Unauthorized || e.Message != phrase.ACLsDisabled {
			return err
		}
		status := http.StatusOK
		if v.r.Method == http.MethodPost {
			status = http.StatusConflict
		}
		return v.show(status, "noacls", "Access", nil)
	}
}

// inputProblem returns the API's message if err rejects the user's input, and "" otherwise.
func inputProblem(err error) string {
	var e *backend.Error
	if errors.As(err, &e) && (e.Code == backend.Invalid || e.Code == backend.TooLarge) {
		return e.Message
	}
	return ""
}
