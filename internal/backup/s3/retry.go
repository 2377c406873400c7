package s3

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"github.com/minio/minio-go/v7"

	"github.com/chord-plugin/chord-plugin/internal/base/sleep"
)

const (
	// retryTime is how long a request is repeated after its first failure.
	retryTime = time.Minute
	// firstContactTime applies instead if the server has never answered, which usually means a wrong address.
	firstContactTime = 2 * time.Second
	// The pause between two attempts doubles from minPause to maxPause. A random half of it is left out, so that
	// clients that were throttled together do not return together.
	minPause = 100 * time.Millisecond
	maxPause = 5 * time.Second
)

// retry calls send, which makes a request, until it succeeds, fails for good or runs out of time. The library's
// own retries are counted instead of timed, and end after a few seconds.
func (f *folder) retry(ctx context.Context, send func() error) error {
	var firstFailure time.Time
	corrected := false
	pauses := sleep.Backoff{Min: minPause, Max: maxPause}
	for {
		err := f.keys.update(ctx)
		if err == nil {
			err = send()
		}
		fault := classify(err)
		if err == nil || fault == overloaded {
			f.answered.Store(true)
		}
		switch {
		case err != nil && errors.Is(ctx.Err(), context.Canceled):
			return ctx.Err()
		case err == nil || ctx.Err() != nil:
			return err
		}
		if !corrected && f.correct(ctx, err) {
			corrected = true
			continue
		}
		if firstFailure.IsZero() {
			firstFailure = time.Now()
		}
		pause := pauses.Next()
		wait := pause/2 + rand.N(pause/2)
		if !f.worthRetrying(fault, time.Since(firstFailure)) || !backOff(ctx, wait) {
			return cmp.Or(ctx.Err(), err)
		}
	}
}

// correct reports whether the request would now be sent with another region or other credentials.
func (f *folder) correct(ctx context.Context, err error) bool {
	fault := classify(err)
	if fault == wrongRegion {
		return true // unless a region is configured, the library has learned it from the answer
	}
	if fault == denied {
		return f.keys.replace(ctx) || responseOf(err).Region != ""
	}
	return false
}

func (f *folder) worthRetrying(fault fault, failingFor time.Duration) bool {
	switch {
	case !fault.transient():
		return false
	case f.answered.Load():
		return failingFor < retryTime
	}
	return fault != noCredentials && failingFor < firstContactTime
}

// backOff reports whether it has slept. It does not sleep past a deadline, whose error would hide the server's.
func backOff(ctx context.Context, d time.Duration) bool {
	if deadline, ok := ctx.Deadline(); ok && time.Until(deadline) < 2*d {
		return false
	}
	return sleep.For(ctx, d) == nil
}

// responseOf returns the server's error, or the zero value if err is of another kind.
func responseOf(err error) minio.ErrorResponse {
	response, _ := errors.AsType[minio.ErrorResponse](err)
	return response
}
