package server

import (
	"context"
	"errors"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/acl"
)

// aclBackend is the backend as handlers see it. It checks each call against the current rights of the
// caller in the context. A handler therefore cannot touch a key that the caller may not access, and a token
// that is revoked during a request stops working.
type aclBackend struct {
	inner backend.Backend
	h     *Handler
}

var (
	_ backend.Backend       = aclBackend{}
	_ backend.Transactional = aclBackend{}
	_ backend.Watcher       = aclBackend{}
	_ backend.Fencer        = aclBackend{}
)

// mayWrite returns an error unless the caller may write key with the given fence.
func mayWrite(ctx context.Context, key string, fence backend.Fence) error {
	r, err := callerOf(ctx).rights(ctx)
	if err != nil {
		return err
	}
	if !r.May(acl.Write, acl.Key, key) {
		return denied(r, acl.Write, acl.Key, key)
	}
	return mayUseFence(r, fence)
}

// mayUseFence returns an error unless the lock of a fence is readable. Whether a fenced write
// succeeds would otherwise reveal the state of a hidden key.
func mayUseFence(r *acl.Rights, fence backend.Fence) error {
	if fence.Key != "" && !r.May(acl.Read, acl.Key, fence.Key) {
		return denied(r, acl.Read, acl.Key, fence.Key)
	}
	return nil
}

// redactError returns err without its key and message if it concerns a key that the caller may not read. A
// listing or a transaction can encounter such a key in a denied range, and a session can hold one.
func redactError(ctx context.Context, err error) error {
	var e *backend.Error
	if !errors.As(err, &e) || e.Key == "" || len(e.Ops) > 0 {
		return err
	}
	switch e.Code {
	case backend.Invalid, backend.TooLarge, backend.Unauthorized:
		return err // These repeat what the caller sent.
	}
	if r := callerOf(ctx).admitted.Load(); r.May(acl.Read, acl.Key, e.Key) {
		return err
	}
	return &backend.Error{Code: e.Code, Message: "the request failed because of another key that it involves; try again", Answered: e.Answered, Owners: e.Owners}
}

func (g aclBackend) Limits() backend.Limits { return g.inner.Limits() }

// Close does nothing, because the code that configured the Handler owns the backend.
func (g aclBackend) Close() error { return nil }

func (g aclBackend) Get(ctx context.Context, key string, opts backend.GetOptions) (*backend.Entry, error) {
	if err := callerOf(ctx).may(ctx, acl.Read, acl.Key, key); err != nil {
		return nil, err
	}
	return g.inner.Get(ctx, key, opts)
}

func (g aclBackend) Put(ctx context.Context, key string, value []byte, opts backend.PutOptions) (uint64, error) {
	if err := mayWrite(ctx, key, opts.Fence); err != nil {
		return 0, err
	}
	return g.inner.Put(ctx, key, value, opts)
}

func (g aclBackend) Delete(ctx context.Context, key string, opts backend.DeleteOptions) error {
	if err := mayWrite(ctx, key, opts.Fence); err != nil {
		return err
	}
	return g.inner.Delete(ctx, key, opts)
}

func (g aclBackend) Pop(ctx context.Context, key string) (*backend.Entry, error) {
	if err := mayWrite(ctx, key, backend.Fence{}); err != nil {
		return nil, err
	}
	return g.inner.Pop(ctx, key)
}

func (g aclBackend) PopItem(ctx context.Context) (*backend.Entry, error) {
	c := callerOf(ctx)
	if err := onTree(acl.Write, allKeys)(ctx, c); err != nil {
		return nil, err
	}
	e, err := g.inner.PopItem(ctx)
	if e != nil {
		c.audit.key = e.Key
	}
	return e, err
}

// Watch watches a key, or a prefix that the caller may read in full. The backend's index of any other
// prefix depends on hidden keys, so listByState serves those.
func (g aclBackend) Watch(ctx context.Context, q backend.WatchQuery) (uint64, error) {
	r, err := callerOf(ctx).rights(ctx)
	switch {
	case err != nil:
	case q.Key == "":
		err = mayAll(r, acl.Read, acl.Key, q.Prefix)
	case !r.May(acl.Read, acl.Key, q.Key):
		err = denied(r, acl.Read, acl.Key, q.Key)
	}
	if err != nil {
		return 0, err
	}
	return g.inner.(backend.Watcher).Watch(ctx, q)
}

func (g aclBackend) Fence(ctx context.Context, f backend.Fence) error {
	if err := mayWrite(ctx, f.Key, backend.Fence{}); err != nil {
		return err
	}
	return g.inner.(backend.Fencer).Fence(ctx, f)
}

// List lists the keys that the caller may read.
func (g aclBackend) List(ctx context.Context, q backend.ListQuery) (*backend.ListResult, error) {
	return g.h.listReadable(ctx, g.inner, q)
}
