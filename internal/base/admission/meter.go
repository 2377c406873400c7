package admission

import "context"

// A Meter charges the keys and values that a call is about to return to its caller's budget of memory. It must not
// block. If the call runs again, the new size replaces the old one.
type Meter func(bytes int) error

type meterKey struct{}

// WithMeter returns a context for a call that both reads and changes keys. The caller could not drop a result that
// is too large and repeat the call, so the call asks m before it changes anything. If m fails, so does the call.
func WithMeter(ctx context.Context, m Meter) context.Context {
	return context.WithValue(ctx, meterKey{}, m)
}

// ChargeResult calls the Meter of ctx, if it has one.
func ChargeResult(ctx context.Context, bytes int) error {
	if m, ok := ctx.Value(meterKey{}).(Meter); ok {
		return m(bytes)
	}
	return nil
}
