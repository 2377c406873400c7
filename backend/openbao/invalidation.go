package openbao

import (
	"context"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"sync"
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
	invalidate := withoutIndex(hook)
	b.reads.standby.Store(b.reads.s.FollowAsStandby(hosting.StandbyOptions{
		Changed:    invalidate,
		Unverified: func(keys ...string) { invalidate(droppedInOutage(keys)...) },
		Reloads:    reloads,
		Authorizes: b.reads.isLoadedBucket,
		OnlyCached: func(key string) bool { return under(key, "sys/token/", "sys/expire/") },
	}))
}

// withoutIndex adapts the hook of OpenBao 2.6 or 2.7. Version 2.7 added a replication index, which a storage without
// one leaves empty.
func withoutIndex[Hook ~func(...string) | ~func(string, ...string)](hook Hook) func(keys ...string) {
	f := reflect.ValueOf(hook)
	return func(keys ...string) {
		args := []reflect.Value{reflect.ValueOf(""), reflect.ValueOf(keys)}
		f.CallSlice(args[len(args)-f.Type().NumIn():])
	}
}

// standbyReads makes the reads that pass through OpenBao's cache.
type standbyReads struct {
	s *hosting.Store
	// standby is nil unless OpenBao has registered its hook.
	standby atomic.Pointer[hosting.Standby]
	// buckets is the set of identity buckets that OpenBao has loaded. A client can give a secret the same kind of name.
	buckets sync.Map
}

func (r *standbyReads) isLoadedBucket(key string) bool {
	_, ok := r.buckets.Load(key)
	return ok
}

// forClient returns the standby if a key is being read for a client's request. The keys under core/ do not
// count, because OpenBao needs them to unseal and to report its status.
func (r *standbyReads) forClient(ctx context.Context, key string) *hosting.Standby {
	if ctx.Value(logical.CtxKeyInFlightRequestID{}) == nil || under(key, "core/") {
		return nil
	}
	return r.standby.Load()
}

// get reads a key. A standby that may have missed changes refuses to do so for a client.
func (r *standbyReads) get(ctx context.Context, key string) (*backend.Entry, error) {
	if standby := r.forClient(ctx, key); standby != nil {
		e, err := standby.Get(ctx, key)
		return e, refusal(standby, err)
	}
	if isIdentityBucket(key) && r.standby.Load() != nil {
		r.buckets.Store(key, nil)
	}
	// A server must be able to unseal right after another one has initialized the storage. It begins with the
	// keyring, and its setup fails for good if it then sees only a part of the initialization.
	if standby := r.standby.Load(); standby != nil && key == "core/keyring" {
		standby.CatchUp(ctx)
	}
	return r.s.Get(ctx, key)
}

// admit refuses a listing or a transaction like get.
func (r *standbyReads) admit(ctx context.Context, prefix string) error {
	standby := r.forClient(ctx, prefix)
	if standby == nil {
		return nil
	}
	standby.CatchUp(ctx)
	return refusal(standby, standby.Check())
}

// refusal converts the error of a standby. The result makes OpenBao forward the request if it can find the active
// server, and answer with status 503 otherwise.
func refusal(standby *hosting.Standby, err error) error {
	switch {
	case backend.CodeOf(err) != backend.NotReady:
		return err
	case standby.CanForward():
		return logical.ErrPerfStandbyPleaseForward
	default:
		return logical.CodedError(http.StatusServiceUnavailable, "%v", err)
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
	return isIdentityBucket(key) || under(key, "core/namespaces/", "core/mounts/", "core/local-mounts/", "core/auth/", "core/local-auth/",
		"core/audit", "core/local-audit", "core/upgrade/", "sys/quotas/", "sys/login-mfa/", "sys/external-keys/configs/")
}

// isIdentityBucket reports whether a key holds entities, groups or aliases.
func isIdentityBucket(key string) bool {
	mounted, ok := strings.CutPrefix(withinNamespace(key), "logical/")
	_, path, _ := strings.Cut(mounted, "/") // Skip the mount's UUID.
	return ok && under(path, "packer/buckets/", "packer/group/buckets/", "packer/local-aliases/buckets/")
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
