package snapfile

import (
	"errors"
	"io"
)

// Input wraps the file or the connection that a snapshot comes from. Read then reports its failure as it is, and
// not as damage, even if a decrypting reader lies in between.
func Input(r io.Reader) io.Reader { return &input{r: r} }

// inputError is a failure to deliver a snapshot's bytes, which says nothing about the snapshot.
type inputError struct{ err error }

func (e *inputError) Error() string { return "reading failed: " + e.err.Error() }
func (e *inputError) Unwrap() error { return e.err }

// input repeats its error, because a buffered reader returns an error only once, perhaps to a Peek.
type input struct {
	r   io.Reader
	err error
}

func (s *input) Read(b []byte) (n int, _ error) {
	if s.err != nil {
		return 0, s.err
	}
	n, s.err = s.r.Read(b)
	if s.err != nil && s.err != io.EOF {
		s.err = &inputError{s.err}
	}
	return n, s.err
}

// inputWatcher keeps the error of an Input, which the parsers may replace with one of their own.
type inputWatcher struct {
	r      io.Reader
	failed *inputError
}

func (w *inputWatcher) Read(b []byte) (int, error) {
	n, err := w.r.Read(b)
	if failed, ok := errors.AsType[*inputError](err); ok {
		w.failed = failed
	}
	return n, err
}
