package command

import (
	"context"
	"os"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestClosedPipeEndsTheContext(t *testing.T) {
	r, w, err := os.Pipe()
	require.NoError(t, err)
	defer w.Close()
	waiting, cancel := context.WithTimeout(t.Context(), untilDeadline)
	defer cancel()
	ctx, stop := untilOutputCloses(waiting, w)
	defer stop()
	require.NoError(t, r.Close())
	<-ctx.Done()
	require.ErrorIs(t, context.Cause(ctx), syscall.EPIPE)
}
