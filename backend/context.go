package backend

import (
	"context"
	"errors"
	"strings"
	"time"
)

// CheckContext returns a Canceled error for key if ctx has ended. A backend calls it before it begins a call.
func CheckContext(ctx context.Context, key string) error {
	if why := contextError(ctx); why != nil {
		return Errorf(Canceled, key, "the context ended before the call began, so nothing was changed: %w", why)
	}
	return nil
}

// contextError is like ctx.Err, but does not wait for the timer of a deadline that has passed.
func contextError(ctx context.Context) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	if deadline, ok := ctx.Deadline(); ok && !time.Now().Before(deadline) {
		return context.DeadlineExceeded
	}
	return nil
}

// WithContextError annotates err, the result of a call made with ctx. If ctx has ended, the context's error
// becomes one of the causes of the returned error and appears in its text. Hosts match on that text to
// recognize their own cancellations and timeouts. If ctx was canceled, NoQuorum becomes Canceled, because the
// owners have missed no deadline.
func WithContextError(ctx context.Context, err error) error {
	if err == nil {
		return nil
	}
	why := contextError(ctx)
	e, ok := err.(*Error)
	switch {
	case ok && e.Code == NoQuorum && why == context.Canceled:
		return errCanceled(e.Key)
	case why == nil || errors.Is(err, why):
		return err
	case !ok:
		return errors.Join(err, why)
	}
	ended := *e
	if ended.Cause = why; e.Cause != nil {
		ended.Cause = errors.Join(e.Cause, why)
	}
	return &ended
}

func errCanceled(key string) error {
	return &Error{Code: Canceled, Key: key, Message: "the caller gave up, and nothing was changed", Cause: context.Canceled}
}

// gaveUpError returns the error of a helper whose context has ended. last is the reason why it has not succeeded yet, which
// has had no effect. That is of no interest to a caller that has canceled.
func gaveUpError(ctx context.Context, key string, last error) error {
	if ctx.Err() == context.Canceled {
		return errCanceled(key)
	}
	return WithContextError(ctx, last)
}

// ForPeer returns e as a server sends it to another process, where Canceled becomes NoQuorum. The context that has
// ended is the server's. If the client is still waiting, its call has gone unanswered.
func (e *Error) ForPeer() *Error {
	if e.Code != Canceled {
		return e
	}
	return &Error{Code: NoQuorum, Key: e.Key, Message: "the request timed out or was canceled; nothing was changed", Cause: e.Cause}
}

// contextErrorText returns the text of the context error among the causes of e. It returns "" if there is
// none or e.Message already contains the text.
func (e *Error) contextErrorText() string {
	for _, why := range []error{context.Canceled, context.DeadlineExceeded} {
		if errors.Is(e.Cause, why) && !strings.Contains(e.Message, why.Error()) {
			return why.Error()
		}
	}
	return ""
}
