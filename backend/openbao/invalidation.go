package openbao

import (
	"context"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/openbao/openbao/sdk/v2/logical"
	"github.com/openbao/openbao/sdk/v2/physical"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/hosting"
)

// invalidation implements the method of a backend that can report changed keys.
type invalidation struct{ reads *standbyReads }

// HookInvalidate registers hook, which is then called with every key that changes.
func (b invalidation) HookInvalidate(hook physical.InvalidateFunc) {
	b.reads.standby.Store(b.reads.s.FollowAsStandby(hosting.StandbyOptions{
		Changed:    hook,
		Unverified: func(keys ...string) { hook(droppedInOutage(keys)...) },
		Reloads:    reloads,
		OnlyCached: func(key string) bool { return under(key, "sys/token/", "sys/expire/") },
	}))
}

// standbyReads makes the reads that pass through OpenBao's cache.
type standbyReads struct {
	s *hosting.Store
	// standby is nil unless OpenBao has registered its hook.
	standby atomic.Pointer[hosting.Standby]
}

// get reads a key. A standby that may have missed changes refuses to do so for a client's request, except for
// the keys under core/, which OpenBao needs to unseal and to report its status. The error makes OpenBao
// forward the request if it can find the active server, and answer with status 503 otherwise.
func (r *standbyReads) get(ctx context.Context, key string) (*backend.Entry, error) {
	standby := r.standby.Load()
	if standby == nil || ctx.Value(logical.CtxKeyInFlightRequestID{}) == nil || under(key, "core/") {
		return r.s.Get(ctx, key)
	}
	e, err := standby.Get(ctx, key)
	switch {
	case backend.CodeOf(err) != backend.NotReady:
		return e, err
	case standby.CanForward():
		return nil, logical.ErrPerfStandbyPleaseForward
	default:
		return nil, logical.CodedError(http.StatusServiceUnavailable, "%v", err)
	}
}

// droppedInOutage selects the keys that are invalidated when a standby cannot tell what has changed: tokens
// and policies, without which it authorizes no request, and then the data of mounts. OpenBao takes a while to
// work through many keys, so the order matters.
func droppedInOutage(keys []string) []string {
	var first, then []string
	for _, key := range keys {
		switch {
		case under(key, "sys/token/", "sys/policy/"):
			first = append(first, key)
		case under(key, "logical/", "auth/") && !reloads(key):
			then = append(then, key)
		}
	}
	return append(first, then...)
}

// reloads reports whether OpenBao reads a key as soon as it is invalidated. Those keys make up the tables of
// namespaces, mounts, audit devices, quotas, MFA methods and identities, and the updates of the keyring. If the
// read fails, OpenBao restarts its core or keeps the old state.
func reloads(key string) bool {
	if mounted, ok := strings.CutPrefix(withinNamespace(key), "logical/"); ok {
		_, path, _ := strings.Cut(mounted, "/") // Skip the mount's UUID.
		return under(path, "packer/buckets/", "packer/group/buckets/", "packer/local-aliases/buckets/")
	}
	return under(key, "core/namespaces/", "core/mounts/", "core/local-mounts/", "core/auth/", "core/local-auth/",
		"core/audit", "core/local-audit", "core/upgrade/", "sys/quotas/", "sys/login-mfa/")
}

// under reports whether a key has one of the prefixes within its namespace.
func under(key string, prefixes ...string) bool {
	key = withinNamespace(key)
	return slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(key, prefix) })
}

// withinNamespace strips the prefix with which the keys of a namespace other than the root are stored.
func withinNamespace(key string) string {
	if rest, ok := strings.CutPrefix(key, "namespaces/"); ok {
		_, key, _ = strings.Cut(rest, "/") // Skip the namespace's UUID.
	}
	return key
}
