package plugin

import (
	"context"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/internal/popping"
)

var (
	_ backend.Store      = (*Client)(nil)
	_ ringadmin.Admin    = (*Client)(nil)
	_ backend.Describer  = (*Client)(nil)
	_ backend.FenceAdmin = (*Client)(nil)
)

// Get returns the entry for key, or nil if the key does not exist.
func (c *Client) Get(ctx context.Context, key string, opts backend.GetOptions) (*backend.Entry, error) {
	return call(ctx, c, key, func(p *process) (*backend.Entry, error) { return p.Get(ctx, key, opts) })
}

// Put stores value at key and returns the index of the change. A value that exceeds the limit is rejected
// without being sent.
func (c *Client) Put(ctx context.Context, key string, value []byte, opts backend.PutOptions) (uint64, error) {
	return call(ctx, c, key, func(p *process) (uint64, error) { return p.Put(ctx, key, value, opts) })
}

// Delete removes key.
func (c *Client) Delete(ctx context.Context, key string, opts backend.DeleteOptions) error {
	return do(ctx, c, key, func(p *process) error { return p.Delete(ctx, key, opts) })
}

// Pop atomically reads and deletes key.
func (c *Client) Pop(ctx context.Context, key string) (*backend.Entry, error) {
	return popping.Key(ctx, c, key, func(ctx context.Context) (*backend.Entry, error) {
		return call(ctx, c, key, func(p *process) (*backend.Entry, error) { return p.Pop(ctx, key) })
	})
}

// PopItem pops an arbitrary key, which may be a lock. backend.PopUnder limits it to a prefix.
func (c *Client) PopItem(ctx context.Context) (*backend.Entry, error) {
	return popping.Any(ctx, c)
}

// List returns the keys under a prefix. The result is streamed, so it may exceed the maximum message size.
func (c *Client) List(ctx context.Context, q backend.ListQuery) (*backend.ListResult, error) {
	return call(ctx, c, "", func(p *process) (*backend.ListResult, error) { return p.List(ctx, q) })
}

// Txn executes a one-shot transaction; see backend.Transactional. A transaction that cannot succeed is
// rejected without being sent, with Invalid if the plugin lacks a capability. The result is streamed, so it
// may exceed the maximum message size.
func (c *Client) Txn(ctx context.Context, ops []backend.TxnOp) (*backend.TxnResult, error) {
	return call(ctx, c, "", func(p *process) (*backend.TxnResult, error) { return p.Txn(ctx, ops) })
}

// Begin starts an interactive transaction; see backend.Transactional. It fails with Invalid if the plugin
// does not support transactions, and with NotReady if 512 are already open. A write also fails with
// NotReady, and changes nothing, once the open transactions have written 256 MiB in total.
//
// A transaction that is idle for ten minutes is rolled back, and its calls then fail with TxnDone. When the
// plugin needs the capacity for other transactions, that can happen after two minutes.
func (c *Client) Begin(ctx context.Context, opts backend.TxOptions) (backend.Tx, error) {
	return call(ctx, c, "", func(p *process) (backend.Tx, error) { return p.Begin(ctx, opts) })
}

// Watch waits for a change; see backend.Watcher. It fails with Invalid if the plugin does not support
// watches, and with NotReady if 3,072 calls of Watch and Changes are already waiting, including up to 2,048
// watches that monitor locks.
func (c *Client) Watch(ctx context.Context, q backend.WatchQuery) (uint64, error) {
	return call(ctx, c, q.Key, func(p *process) (uint64, error) { return p.Watch(ctx, q) })
}

// Changes returns the keys that changed since a cursor; see backend.ChangeFeed. It fails with Invalid if the
// plugin has no change feed. A call that may wait counts toward the same limit as Watch.
func (c *Client) Changes(ctx context.Context, q backend.ChangesQuery) (*backend.ChangesResult, error) {
	return call(ctx, c, q.Prefix, func(p *process) (*backend.ChangesResult, error) { return p.Changes(ctx, q) })
}

// The session methods have a value receiver, because they were released in the method set of Client itself.

// CreateSession creates a session; see backend.Sessions. Like all session calls, it fails with Invalid if
// the plugin does not support sessions.
func (c Client) CreateSession(ctx context.Context, opts backend.SessionOptions) (*backend.Session, error) {
	return call(ctx, &c, "", func(p *process) (*backend.Session, error) { return p.CreateSession(ctx, opts) })
}

// RenewSession restarts the session's TTL.
func (c Client) RenewSession(ctx context.Context, id string) (*backend.Session, error) {
	return call(ctx, &c, "", func(p *process) (*backend.Session, error) { return p.RenewSession(ctx, id) })
}

// DestroySession ends the session, and marks its locks as lost.
func (c Client) DestroySession(ctx context.Context, id string) error {
	return do(ctx, &c, "", func(p *process) error { return p.DestroySession(ctx, id) })
}

// Session returns the live session with that ID, or nil.
func (c Client) Session(ctx context.Context, id string) (*backend.Session, error) {
	return call(ctx, &c, "", func(p *process) (*backend.Session, error) { return p.Session(ctx, id) })
}

// Sessions returns all live sessions, sorted by ID.
func (c Client) Sessions(ctx context.Context) ([]*backend.Session, error) {
	return call(ctx, &c, "", func(p *process) ([]*backend.Session, error) { return p.Sessions(ctx) })
}

// Lock waits until the key is free and acquires it; see backend.Locker. It fails with Invalid unless the
// plugin supports transactions, watches and sessions.
func (c *Client) Lock(ctx context.Context, opts backend.LockOptions) (backend.Lock, error) {
	return c.acquire(ctx, opts, (*process).Lock)
}

// TryLock acquires the key if it is free; see backend.TryLocker.
func (c *Client) TryLock(ctx context.Context, opts backend.LockOptions) (backend.Lock, error) {
	return c.acquire(ctx, opts, (*process).TryLock)
}

// Fence fences off the former holders of a lock; see backend.Fencer. It fails with Invalid if the plugin
// does not support fences.
func (c *Client) Fence(ctx context.Context, f backend.Fence) error {
	return do(ctx, c, f.Key, func(p *process) error { return p.Fence(ctx, f) })
}

// Fences returns all fences; see backend.FenceAdmin. Like DropFence, it fails with Invalid, and matches
// errors.ErrUnsupported, if the plugin does not announce "fence-admin".
func (c *Client) Fences(ctx context.Context) ([]backend.FenceInfo, error) {
	return call(ctx, c, "", func(p *process) ([]backend.FenceInfo, error) { return p.Fences(ctx) })
}

// DropFence removes the fence of a lock that is no longer used; see backend.FenceAdmin.
func (c *Client) DropFence(ctx context.Context, key string) (bool, error) {
	return call(ctx, c, key, func(p *process) (bool, error) { return p.DropFence(ctx, key) })
}

// Status describes the plugin's node.
func (c *Client) Status(ctx context.Context) (*ringadmin.Status, error) {
	return call(ctx, c, "", func(p *process) (*ringadmin.Status, error) { return p.Status(ctx) })
}

// Members lists every node known to gossip.
func (c *Client) Members(ctx context.Context) ([]ringadmin.Member, error) {
	return call(ctx, c, "", func(p *process) ([]ringadmin.Member, error) { return p.Members(ctx) })
}

// Ring returns the configuration that assigns keys to members.
func (c *Client) Ring(ctx context.Context) (*ringadmin.Ring, error) {
	return call(ctx, c, "", func(p *process) (*ringadmin.Ring, error) { return p.Ring(ctx) })
}

// Locate returns the owners of a key and the state of each owner's copy.
func (c *Client) Locate(ctx context.Context, key string) (*ringadmin.Location, error) {
	return call(ctx, c, key, func(p *process) (*ringadmin.Location, error) { return p.Locate(ctx, key) })
}

// Leave removes the plugin's member from the ring. It blocks until the member has handed over all its data.
// The plugin then keeps serving as a client. If it dies, Config.Restart does not start it again, which would make it
// a member.
func (c *Client) Leave(ctx context.Context) error {
	return do(ctx, c, "", func(p *process) error { return p.Leave(ctx) })
}

// Remove removes failed members from the ring.
func (c *Client) Remove(ctx context.Context, req ringadmin.RemoveRequest) (*ringadmin.RemoveReport, error) {
	return call(ctx, c, "", func(p *process) (*ringadmin.RemoveReport, error) { return p.Remove(ctx, req) })
}

// Verify compares the copies of a page of keys. It fails with TooLarge if the result exceeds the maximum
// message size, which can happen with a very large page.
func (c *Client) Verify(ctx context.Context, q ringadmin.VerifyQuery) (*ringadmin.VerifyPage, error) {
	return call(ctx, c, "", func(p *process) (*ringadmin.VerifyPage, error) { return p.Verify(ctx, q) })
}
