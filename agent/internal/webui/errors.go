package webui

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/base/phrase"
)

// errorFrameTimeout bounds the calls for the header of an error page.
const errorFrameTimeout = time.Second

// errorView is shown instead of a view that failed.
type errorView struct {
	What, Why string
	// Login shows the login form, and Again shows a retry link.
	Login, Again bool
	Kept         *draft
}

// fail renders the error page for a failed view or change.
func (v *request) fail(err error) {
	t := explain(err)
	t.Kept = v.unsaved
	if t.Login {
		switch {
		case v.r.URL.Path == root+"login":
			t.What, t.Why = loginTitle, "The token was not accepted. "+t.Why
		case v.token == "": // the user has done nothing wrong yet
			t.What, t.Why = loginTitle, ""
		}
	}
	f := v.errorFrame(t)
	f.Body = t
	if err := v.render(statusOf(err), "error", f); err != nil {
		http.Error(v.w, err.Error(), http.StatusInternalServerError)
	}
}

func statusOf(err error) int {
	switch code := backend.CodeOf(err); {
	case explain(err).Login:
		return http.StatusForbidden
	case code == backend.Invalid, code == backend.TooLarge:
		return http.StatusBadRequest
	}
	return http.StatusServiceUnavailable
}

// errorFrame shows the ring's state above an error, if the agent has served this request so far.
func (v *request) errorFrame(t errorView) *frame {
	if v.ctx != nil && !t.Login {
		ctx, cancel := context.WithTimeout(v.r.Context(), errorFrameTimeout) // v.ctx may have expired
		defer cancel()
		v.ctx = ctx
		if f, err := v.frame(t.What, "error"); err == nil {
			return f
		}
	}
	f := v.bareFrame(t.What, "error")
	f.Nav = f.Token || !t.Login
	return f
}

func explain(err error) errorView {
	var e *backend.Error
	if !errors.As(err, &e) {
		return errorView{What: "The request failed.", Why: err.Error(), Again: true}
	}
	switch e.Code {
	case backend.Unauthorized:
		if strings.Contains(e.Message, phrase.HostRefused) || strings.Contains(e.Message, phrase.LocalOnly) {
			return errorView{What: "This agent rejected the request.", Why: e.Message}
		}
		if strings.HasPrefix(e.Message, phrase.UnknownToken) {
			return errorView{What: "Your token is no longer valid.", Why: "It does not exist, has expired or was revoked.", Login: true}
		}
		return errorView{What: "Permission denied.", Why: capital(strings.TrimPrefix(e.Message, phrase.PermissionDenied+": ")), Login: true}
	case backend.UnknownOutcome:
		return errorView{What: "The outcome is unknown.", Why: "Too few members confirmed the change in time, so it may or may not have been applied. Check the current state before you try again. " + e.Error(), Again: true}
	case backend.NoQuorum, backend.Canceled:
		return errorView{What: "No quorum.", Why: "Too few members answered in time. No data is lost: requests will succeed again when enough of them answer. " + e.Error(), Again: true}
	case backend.Invalid, backend.TooLarge:
		return errorView{What: "Invalid request.", Why: e.Message, Again: true}
	case backend.NotReady, backend.Closed:
		return errorView{What: "The agent is not serving requests.", Why: e.Message, Again: true}
	}
	return errorView{What: "The request failed.", Why: e.Error(), Again: true}
}
