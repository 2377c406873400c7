package access

import "context"

// A Preflight asks the HTTP API's gate whether it admits a request for a view or form of the
// web UI. The gate records its decision here and serves nothing.
type Preflight struct {
	// Admitted is false if the gate refused the request or has no route for it.
	Admitted bool
	// Err says why the gate refused it.
	Err error
}

type preflightKey struct{}

// WithPreflight marks the requests of ctx as preflights.
func WithPreflight(ctx context.Context, p *Preflight) context.Context {
	return context.WithValue(ctx, preflightKey{}, p)
}

// PreflightOf returns the preflight that ctx carries, or nil.
func PreflightOf(ctx context.Context) *Preflight {
	p, _ := ctx.Value(preflightKey{}).(*Preflight)
	return p
}
