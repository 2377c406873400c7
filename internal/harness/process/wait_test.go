package process

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestWait(t *testing.T) {
	checks := 0
	require.NoError(t, Wait(t.Context(), "the third check", func(context.Context) error {
		if checks++; checks < 3 {
			return errors.New("not yet")
		}
		return nil
	}))
	require.Equal(t, 3, checks)

	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Millisecond)
	defer cancel()
	err := Wait(ctx, "nothing", func(context.Context) error { return errors.New("never") })
	require.ErrorIs(t, err, context.DeadlineExceeded)
	require.ErrorContains(t, err, "waiting for nothing")
	require.ErrorContains(t, err, "last error: never")
}
