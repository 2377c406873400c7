package agent

import (
	"errors"
	"fmt"
	"regexp"
	"strings"

	"github.com/hashicorp/hcl/v2"
)

const hidden = "[hidden]"

var (
	// pemBlock matches PEM text, also if it is cut off or encoded in base64 as Kubernetes keeps it.
	pemBlock = regexp.MustCompile(`(?s)-----BEGIN .*?(?:-----END [A-Z0-9 ]*-----|$)|LS0tLS1CRUdJTi[A-Za-z0-9+/=]*`)
	// userInfo matches the credentials in a URL.
	userInfo = regexp.MustCompile(`://[^/\s"]+@`)
	// word matches what may be a token, a key or a path.
	word = regexp.MustCompile(`\\[nrt]|[A-Za-z0-9+/._-]+=*`)
	// tokenShape is a UUID; keyShape is 16, 24 or 32 bytes in base64.
	tokenShape = regexp.MustCompile(`^[0-9a-fA-F]{8}(-[0-9a-fA-F]{4}){3}-[0-9a-fA-F]{12}=?$`)
	keyShape   = regexp.MustCompile(`^([A-Za-z0-9+/]{22}(==)?|[A-Za-z0-9+/]{32}|[A-Za-z0-9+/]{43}=?)$`)
)

// Redact hides what has the shape of a secret in a message about the user's input: tokens, gossip
// keys, PEM text and the credentials in a URL. Settings that are secrets are never quoted in the
// first place. This is for a secret in the wrong place, such as a key where its file belongs.
func Redact(message string) string {
	message = pemBlock.ReplaceAllString(message, hidden)
	message = userInfo.ReplaceAllString(message, "://"+hidden+"@")
	return word.ReplaceAllStringFunc(message, func(w string) string {
		// Without its padding, a key differs from a path or a name by its capital letters.
		random := strings.HasSuffix(w, "=") || len(w)-len(strings.Map(withoutCapitals, w)) > 3
		if tokenShape.MatchString(w) || keyShape.MatchString(w) && random {
			return hidden
		}
		return w
	})
}

func withoutCapitals(r rune) rune {
	if 'A' <= r && r <= 'Z' {
		return -1
	}
	return r
}

// RedactError returns err with a message that has passed Redact. Nil stays nil.
func RedactError(err error) error {
	if err == nil {
		return nil
	}
	return redacted{err}
}

type redacted struct{ err error }

func (r redacted) Error() string { return Redact(r.err.Error()) }
func (r redacted) Unwrap() error { return r.err }

// quotedText matches what a diagnostic quotes from the file.
var quotedText = regexp.MustCompile(` ?"(\\.|[^"\\])*"`)

// syntaxError says where a configuration file is wrong, and how. It leaves out the details of
// HCL's diagnostic, which repeat text from the file that may be a secret.
func syntaxError(diags hcl.Diagnostics, hint string) error {
	for _, d := range diags {
		if d.Severity != hcl.DiagError {
			continue
		}
		what := quotedText.ReplaceAllString(d.Summary, "")
		if at := d.Subject; at != nil {
			what = fmt.Sprintf("%s:%d, column %d: %s", at.Filename, at.Start.Line, at.Start.Column, what)
		}
		return errors.New(what + "; " + hint)
	}
	return nil
}
