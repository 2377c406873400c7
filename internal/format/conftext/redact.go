package conftext

import (
	"regexp"
	"strings"
)

// Hidden takes the place of a secret.
const Hidden = "[hidden]"

var (
	// pemBlock matches PEM text, even if it is truncated or base64-encoded as in a Kubernetes secret.
	pemBlock = regexp.MustCompile(`(?s)-----BEGIN .*?(?:-----END [A-Z0-9 ]*-----|$)|LS0tLS1CRUdJTi[A-Za-z0-9+/=]*`)
	// ageIdentity matches a private age key.
	ageIdentity = regexp.MustCompile(`(?i)AGE-SECRET-KEY-[A-Z0-9-]+`)
	// userInfo matches the credentials in a URL. A password may contain slashes.
	userInfo = regexp.MustCompile(`://([^/\s"]*:\S*|[^/\s"]+)@`)
	// word matches anything that could be a token, a key or a path.
	word = regexp.MustCompile(`\\[nrt]|[A-Za-z0-9+/._-]+=*`)
	// tokenShape matches a UUID, and keyShape matches 16, 24 or 32 bytes in base64.
	tokenShape = regexp.MustCompile(`^[0-9a-fA-F]{8}(-[0-9a-fA-F]{4}){3}-[0-9a-fA-F]{12}=?$`)
	keyShape   = regexp.MustCompile(`^([A-Za-z0-9+/]{22}(==)?|[A-Za-z0-9+/]{32}|[A-Za-z0-9+/]{43}=?)$`)
	// pathShape matches the start of an absolute path. About one key in 18,000 starts like that.
	pathShape = regexp.MustCompile(`^/[A-Za-z][a-z]{2,}/`)
)

// Redact hides anything that looks like a secret in a message about user input: tokens, gossip keys, PEM
// text and the credentials in a URL. Secret settings are never quoted in the first place. Redact covers
// misplaced secrets, such as a key that was given instead of its file name.
func Redact(message string) string {
	message = pemBlock.ReplaceAllString(message, Hidden)
	message = ageIdentity.ReplaceAllString(message, Hidden)
	message = userInfo.ReplaceAllString(message, "://"+Hidden+"@")
	return word.ReplaceAllStringFunc(message, func(w string) string {
		if tokenShape.MatchString(w) || looksLikeKey(w) {
			return Hidden
		}
		return w
	})
}

// looksLikeKey tells a key in base64 from a path or a name of the same length.
func looksLikeKey(w string) bool {
	switch {
	case !keyShape.MatchString(w):
		return false
	case strings.HasSuffix(w, "="):
		return true
	case pathShape.MatchString(w):
		return false
	}
	capitals := len(w) - len(strings.Map(withoutCapitals, w))
	return capitals > 3
}

// HasPEM reports whether v contains PEM text.
func HasPEM(v string) bool { return pemBlock.MatchString(v) }

func withoutCapitals(r rune) rune {
	if 'A' <= r && r <= 'Z' {
		return -1
	}
	return r
}

// RedactError wraps err so that its message is redacted. It returns nil if err is nil.
func RedactError(err error) error {
	if err == nil {
		return nil
	}
	return redacted{err}
}

type redacted struct{ err error }

func (r redacted) Error() string { return Redact(r.err.Error()) }
func (r redacted) Unwrap() error { return r.err }
