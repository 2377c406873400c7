package pgsocket

import (
	"context"
	"slices"
	"strings"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/host/hostkeys"
	"github.com/chord-plugin/chord-plugin/internal/locking"
)

// consulLockFlags marks a key as a lock for Consul's client, which refuses to acquire any other existing key. With
// them, a Vault server can go back to storage "consul".
const consulLockFlags = 0x2ddccbc058a50c18

// A Node is the ring as a Server needs it.
type Node interface {
	locking.Store
	backend.Fencer
	backend.ChangeFeed
}

// A keyspace is the part of a node under a prefix, with keys that are relative to it. The rules of package hosting for
// core/ thus apply to the host's keys, and its mirror copies no others.
type keyspace struct {
	node   Node
	prefix string
	// open ends with Close.
	open  context.Context
	close context.CancelFunc
}

func newKeyspace(node Node, prefix string) keyspace {
	k := keyspace{node: node, prefix: prefix}
	k.open, k.close = context.WithCancel(context.Background())
	return k
}

// call runs f with a context that also ends with Close. The Store makes writes and releases, and the reads that belong
// to them, with a context of their own. Without a quorum, they would hold up the agent's shutdown for a minute.
func call[T any](ctx context.Context, k keyspace, f func(context.Context) (T, error)) (T, error) {
	if k.open.Err() != nil {
		var none T
		return none, backend.Errorf(backend.Closed, "", "the agent no longer serves this process")
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(k.open, cancel)()
	return f(ctx)
}

// do is call for a function without a result.
func (k keyspace) do(ctx context.Context, f func(context.Context) error) error {
	_, err := call(ctx, k, func(ctx context.Context) (struct{}, error) { return struct{}{}, f(ctx) })
	return err
}

func (k keyspace) fence(f backend.Fence) backend.Fence {
	if f != (backend.Fence{}) && holds(prefixFence) {
		f.Key = k.prefix + f.Key
	}
	return f
}

// flags returns the flags with which a key is written.
func flags(key string, given uint64) uint64 {
	if key == hostkeys.ActiveLock {
		return consulLockFlags
	}
	return given
}

// makeRelative removes the prefix from the key of e, which may be nil, and returns e.
func (k keyspace) makeRelative(e *backend.Entry) *backend.Entry {
	if e != nil {
		e.Key = strings.TrimPrefix(e.Key, k.prefix)
	}
	return e
}

// list runs a query in the node or in one of its transactions.
func (k keyspace) list(
	ctx context.Context, q backend.ListQuery, run func(context.Context, backend.ListQuery) (*backend.ListResult, error),
) (*backend.ListResult, error) {
	q.Prefix = k.prefix + q.Prefix
	if q.After != "" {
		q.After = k.prefix + q.After
	}
	r, err := call(ctx, k, func(ctx context.Context) (*backend.ListResult, error) { return run(ctx, q) })
	if err != nil {
		return nil, err
	}
	for i, item := range r.Items {
		r.Items[i].Name = strings.TrimPrefix(item.Name, k.prefix)
		k.makeRelative(item.Entry)
	}
	return r, nil
}

func (k keyspace) Get(ctx context.Context, key string, opts backend.GetOptions) (*backend.Entry, error) {
	e, err := call(ctx, k, func(ctx context.Context) (*backend.Entry, error) { return k.node.Get(ctx, k.prefix+key, opts) })
	return k.makeRelative(e), err
}

func (k keyspace) Put(ctx context.Context, key string, value []byte, opts backend.PutOptions) (uint64, error) {
	opts.Fence, opts.Flags = k.fence(opts.Fence), flags(key, opts.Flags)
	return call(ctx, k, func(ctx context.Context) (uint64, error) { return k.node.Put(ctx, k.prefix+key, value, opts) })
}

func (k keyspace) Delete(ctx context.Context, key string, opts backend.DeleteOptions) error {
	opts.Fence = k.fence(opts.Fence)
	return k.do(ctx, func(ctx context.Context) error { return k.node.Delete(ctx, k.prefix+key, opts) })
}

func (k keyspace) Pop(ctx context.Context, key string) (*backend.Entry, error) {
	e, err := k.node.Pop(ctx, k.prefix+key)
	return k.makeRelative(e), err
}

// PopItem would take a key from anywhere in the ring. Package hosting never calls it.
func (k keyspace) PopItem(context.Context) (*backend.Entry, error) {
	return nil, backend.Errorf(backend.Unsupported, "", "PopItem cannot be limited to a prefix")
}

func (k keyspace) List(ctx context.Context, q backend.ListQuery) (*backend.ListResult, error) {
	return k.list(ctx, q, k.node.List)
}

func (k keyspace) Limits() backend.Limits {
	limits := k.node.Limits()
	limits.MaxKeySize -= len(k.prefix)
	return limits
}

// Close ends the calls in progress, and leaves the node open for the next host process.
func (k keyspace) Close() error {
	k.close()
	return nil
}

func (k keyspace) Txn(ctx context.Context, ops []backend.TxnOp) (*backend.TxnResult, error) {
	ops = slices.Clone(ops)
	for i, op := range ops {
		ops[i].Key, ops[i].Fence = k.prefix+op.Key, k.fence(op.Fence)
		if op.Verb == backend.VerbLock {
			ops[i].Flags = flags(op.Key, op.Flags)
		}
	}
	r, err := call(ctx, k, func(ctx context.Context) (*backend.TxnResult, error) { return k.node.Txn(ctx, ops) })
	if err != nil {
		return nil, err
	}
	for _, result := range r.Results {
		k.makeRelative(result.Entry)
	}
	return r, nil
}

func (k keyspace) Watch(ctx context.Context, q backend.WatchQuery) (uint64, error) {
	if q.Key != "" {
		q.Key = k.prefix + q.Key
	} else {
		q.Prefix = k.prefix + q.Prefix
	}
	return k.node.Watch(ctx, q)
}

func (k keyspace) Fence(ctx context.Context, f backend.Fence) error {
	return k.node.Fence(ctx, k.fence(f))
}

func (k keyspace) Changes(ctx context.Context, q backend.ChangesQuery) (*backend.ChangesResult, error) {
	q.Prefix = k.prefix + q.Prefix
	r, err := k.node.Changes(ctx, q)
	if err != nil {
		return nil, err
	}
	entries := make(map[string]*backend.Entry, len(r.Entries))
	for i, key := range r.Keys {
		r.Keys[i] = strings.TrimPrefix(key, k.prefix)
		if e, known := r.Entries[key]; known {
			entries[r.Keys[i]] = k.makeRelative(e)
		}
	}
	r.Entries = entries
	return r, nil
}

func (k keyspace) Begin(ctx context.Context, opts backend.TxOptions) (backend.Tx, error) {
	tx, err := call(ctx, k, func(ctx context.Context) (backend.Tx, error) { return k.node.Begin(ctx, opts) })
	if err != nil {
		return nil, err
	}
	return keyspaceTx{tx, k}, nil
}

// A keyspaceTx is an interactive transaction in a keyspace.
type keyspaceTx struct {
	backend.Tx
	k keyspace
}

func (t keyspaceTx) Get(ctx context.Context, key string) (*backend.Entry, error) {
	e, err := call(ctx, t.k, func(ctx context.Context) (*backend.Entry, error) { return t.Tx.Get(ctx, t.k.prefix+key) })
	return t.k.makeRelative(e), err
}

func (t keyspaceTx) List(ctx context.Context, q backend.ListQuery) (*backend.ListResult, error) {
	return t.k.list(ctx, q, t.Tx.List)
}

func (t keyspaceTx) Put(ctx context.Context, key string, value []byte, opts backend.PutOptions) error {
	opts.Fence = t.k.fence(opts.Fence)
	return t.Tx.Put(ctx, t.k.prefix+key, value, opts)
}

func (t keyspaceTx) Delete(ctx context.Context, key string, opts backend.DeleteOptions) error {
	opts.Fence = t.k.fence(opts.Fence)
	return t.Tx.Delete(ctx, t.k.prefix+key, opts)
}

func (t keyspaceTx) Commit(ctx context.Context) error { return t.k.do(ctx, t.Tx.Commit) }
