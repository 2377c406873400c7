package admission

import (
	"context"
	"errors"
)

const (
	// ExportViews is how many of a member's views exports and long listings may use together. BackupViews is how many
	// more it reserves for backups.
	ExportViews = 4
	BackupViews = 2
)

// ErrViewsInUse is the cause of a NotReady error if the members have no view to spare. The caller may wait and retry.
var ErrViewsInUse = errors.New("other snapshots, exports or long listings are using the members' views")

type noReserveKey struct{}

// WithoutReserve marks a call that must leave alone what is reserved for backups.
func WithoutReserve(ctx context.Context) context.Context {
	return context.WithValue(ctx, noReserveKey{}, true)
}

// MayUseReserve reports whether ctx lacks the mark of WithoutReserve.
func MayUseReserve(ctx context.Context) bool { return ctx.Value(noReserveKey{}) == nil }
