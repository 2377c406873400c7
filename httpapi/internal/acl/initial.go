package acl

import (
	"cmp"
	"context"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/base/phrase"
)

// initialTimeout bounds one attempt to create the initial token.
const initialTimeout = 10 * time.Second

var errInitialOnly = backend.Errorf(backend.Unauthorized, "", phrase.PermissionDenied+": "+phrase.BootstrapDone+": the first token is this agent's initial_management_token")

// RequireTokens makes the resolver bootstrap ACLs with the given secret, and admit nobody while they are disabled.
// ACLs stay enabled when tokens are deleted, so the token is never created again. Call it before any other method.
func (res *Resolver) RequireTokens(secret string) {
	res.initial = secret
	res.spawn(func() {
		for res.ctx.Err() == nil {
			if known := res.recent(); known != nil && !known.enabled {
				ctx, cancel := context.WithTimeout(res.ctx, initialTimeout)
				_, _, err := res.bootstrap(ctx, secret)
				cancel()
				res.initialErr.Store(&err)
			}
			_ = res.await(res.ctx, res.last.Load()) // fails only when the resolver is closed
		}
	})
}

// awaitInitial resolves a secret once ACLs are enabled.
func (res *Resolver) awaitInitial(ctx context.Context, secret string) (*Rights, error) {
	for {
		last := res.last.Load()
		if rights, err := res.resolve(ctx, secret); rights != Unrestricted {
			return rights, err
		}
		err := last.err
		if err == nil {
			err = res.await(ctx, last)
		}
		if err != nil {
			if cause := res.initialErr.Load(); cause != nil {
				err = cmp.Or(*cause, err)
			}
			return nil, backend.Errorf(backend.NotReady, "", "the ring has not stored initial_management_token yet: %v", err)
		}
	}
}
