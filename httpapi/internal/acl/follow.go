package acl

import (
	"context"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/base/phrase"
)

// ErrRightsReduced ends a long-running request whose token has lost some of its rights.
var ErrRightsReduced = backend.Errorf(backend.Unauthorized, "", phrase.PermissionDenied+": the token lost rights while the request was running; send the request again")

// A follower is a long-running request that is canceled when its token loses rights.
type follower struct {
	hash   string
	rights *Rights // at the start of the request
	cancel context.CancelCauseFunc
}

type followerKey struct{}

// Follow returns a context for a long-running request. The context is canceled within seconds after the
// token is deleted or expires, with the cause ErrUnknownToken, or after the token loses any right, with
// ErrRightsReduced. This also applies to the anonymous token. If Resolve fails, its error is the cause. The
// caller must call stop.
func (res *Resolver) Follow(ctx context.Context, secret string) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	rights, err := res.Resolve(ctx, secret)
	if err != nil {
		cancel(err)
	}
	if err != nil || rights == res.recoveryRights || rights == ownerRights {
		return ctx, func() { cancel(nil) }
	}
	w := &follower{hash: callerHash(secret), rights: rights, cancel: cancel}
	res.mu.Lock()
	defer res.mu.Unlock()
	res.followers[w] = struct{}{}
	ctx = context.WithValue(ctx, followerKey{}, w)
	return ctx, func() {
		res.unfollow(ctx)
		cancel(nil)
	}
}

// unfollow stops following the request of ctx, if it is followed.
func (res *Resolver) unfollow(ctx context.Context) {
	w, _ := ctx.Value(followerKey{}).(*follower)
	res.mu.Lock()
	defer res.mu.Unlock()
	delete(res.followers, w)
}

// checkFollowers checks all followers after a refresh, and reports whether there are any.
func (res *Resolver) checkFollowers(a *refreshResult) bool {
	res.mu.Lock()
	following := len(res.followers) > 0
	res.mu.Unlock()
	switch {
	case a.err == nil:
		known := res.known.Load()
		res.revoke(func(w *follower) (*Rights, error) { return known.resolve(w.hash) })
	case a.fallback != nil:
		res.revoke(func(w *follower) (*Rights, error) {
			if v := a.fallback.verdictFor(w.hash); v.done == nil {
				return v.rights, v.err
			}
			return w.rights, nil // The lookup revokes the follower when it completes.
		})
	}
	return following
}

// revoke cancels the followers whose token is gone or has fewer rights than when they began.
func (res *Resolver) revoke(rightsNow func(*follower) (*Rights, error)) {
	res.mu.Lock()
	followers := make([]*follower, 0, len(res.followers))
	for w := range res.followers {
		followers = append(followers, w)
	}
	res.mu.Unlock()
	covered := map[[2]*Rights]bool{} // Many followers share a token.
	for _, w := range followers {
		now, err := rightsNow(w)
		if err != nil {
			if backend.CodeOf(err) == backend.Unauthorized {
				w.cancel(err)
			}
			continue
		}
		if now == w.rights {
			continue
		}
		pair := [2]*Rights{now, w.rights}
		if _, compared := covered[pair]; !compared {
			covered[pair] = covers(now, w.rights)
		}
		if !covered[pair] {
			w.cancel(ErrRightsReduced)
		}
	}
}

// covers reports whether now allows everything that before did.
func covers(now, before *Rights) bool {
	for range before.beyond(now) {
		return false
	}
	return true
}
