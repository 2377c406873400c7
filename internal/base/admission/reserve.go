package admission

import "context"

type noReserveKey struct{}

// WithoutReserve marks a call that must leave alone what is reserved for backups.
func WithoutReserve(ctx context.Context) context.Context {
	return context.WithValue(ctx, noReserveKey{}, true)
}

// MayUseReserve reports whether ctx lacks the mark of WithoutReserve.
func MayUseReserve(ctx context.Context) bool { return ctx.Value(noReserveKey{}) == nil }
