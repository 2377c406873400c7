package grace

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestExtend(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		began := time.Now()
		extended, release := Extend(ctx, time.Second)
		defer release()
		<-extended.Done()
		require.Equal(t, time.Minute+time.Second, time.Since(began))
		require.ErrorIs(t, extended.Err(), context.DeadlineExceeded)

		late, release := Extend(ctx, time.Second)
		defer release()
		require.ErrorIs(t, late.Err(), context.DeadlineExceeded)
	})
}

func TestExtendAfterACancellation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		began := time.Now()
		extended, release := Extend(ctx, time.Second)
		defer release()
		cancel()
		<-extended.Done()
		require.Equal(t, time.Second, time.Since(began))
		require.ErrorIs(t, extended.Err(), context.Canceled)
	})
}
