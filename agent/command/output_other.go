//go:build !linux

package command

import (
	"context"
	"io"
)

// untilOutputCloses returns ctx. On this system, only the next write detects a closed pipe.
func untilOutputCloses(ctx context.Context, _ io.Writer) (_ context.Context, stop func()) {
	return ctx, func() {}
}
