package admission

import "context"

// A Meter charges the keys and values that a call is about to return to its caller's budget of memory. It must not
// block. If the call runs again, the new size replaces the old one.
type Meter func(bytes int) error

type meterKey struct{}

// WithMeter returns a context for a call that asks m as soon as it knows the size of its result, and before it changes
// anything. If m fails, so does the call, and the caller may repeat it.
func WithMeter(ctx context.Context, m Meter) context.Context {
	return context.WithValue(ctx, meterKey{}, m)
}

// Metered reports whether ctx has a Meter.
func Metered(ctx context.Context) bool { return ctx.Value(meterKey{}) != nil }

// ChargeResult calls the Meter of ctx, if it has one.
func ChargeResult(ctx context.Context, bytes int) error {
	if m, ok := ctx.Value(meterKey{}).(Meter); ok {
		return m(bytes)
	}
	return nil
}
