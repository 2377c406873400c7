package hosting

import (
	"errors"
	"fmt"

	"github.com/chord-plugin/chord-plugin/backend"
)

// Error texts that hosts match on.
const (
	textKeyTooLarge = "put failed due to key being too large"
	textFenced      = "lock has changed ownership before attempting write"
	// textInvalidRequest is the text of logical.ErrInvalidRequest in the SDKs of Vault and OpenBao.
	textInvalidRequest = "invalid request"
)

// hostError adds what hosts match on to the error of a write. The text for an oversized value is already
// part of the error from package backend.
func (s *Store) hostError(key string, err error) error {
	switch code := backend.CodeOf(err); {
	case s.isLongKey(key, err):
		return invalidRequest{fmt.Errorf("%s: %w", textKeyTooLarge, err)}
	case code == backend.TooLarge:
		return invalidRequest{err}
	case code == backend.Fenced:
		return fmt.Errorf("%s: %w", textFenced, err)
	}
	return err
}

// isLongKey reports whether err rejects key for its length.
func (s *Store) isLongKey(key string, err error) bool {
	return len(key) > s.limits.MaxKeySize && backend.CodeOf(err) == backend.TooLarge
}

// IgnoreLongKey returns the error of a read of a key or prefix, or nil if the read failed only because the
// key is longer than the limit. No such key exists, and the caller should report just that. Vault and
// OpenBao read a path before they write it, and answer any error of that read with HTTP status 500.
func (s *Store) IgnoreLongKey(key string, err error) error {
	if s.isLongKey(key, err) {
		return nil
	}
	return err
}

// An invalidRequest is an error that Vault and OpenBao answer with HTTP status 400 instead of 500. They
// choose the status by searching the result of WrappedErrors for textInvalidRequest.
type invalidRequest struct{ error }

func (e invalidRequest) Unwrap() error { return e.error }

// WrappedErrors implements the interface Wrapper of github.com/hashicorp/errwrap.
func (e invalidRequest) WrappedErrors() []error {
	return []error{errors.New(textInvalidRequest), e.error}
}
