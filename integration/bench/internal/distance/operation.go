package distance

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"

	"github.com/chord-plugin/chord-plugin/integration/bench/internal/kv"
)

const (
	// valueSize is in bytes.
	valueSize = 256
	// listedKeys is the number of keys under each prefix that is listed.
	listedKeys = 3
)

// errWrongResult marks an incorrect response. Unlike other errors, it is not retried.
var errWrongResult = errors.New("wrong result")

// caller is a client beside one member.
type caller struct {
	store kv.Locker
	// neighbor is a client of another member. It writes the keys that the caller reads.
	neighbor kv.Store
	// prefix is unique to the caller and the state.
	prefix string
	value  []byte
	lock   kv.Lock
}

func newCaller(store kv.Locker, neighbor kv.Store, prefix string) *caller {
	c := &caller{store: store, neighbor: neighbor, prefix: prefix, value: make([]byte, valueSize)}
	rand.Read(c.value) // never fails
	return c
}

// key returns the same key for the same arguments, and newKey a different one each time, even for a retry.
func (c *caller) key(set string, n int) string { return fmt.Sprintf("%s%s/%d", c.prefix, set, n) }
func (c *caller) newKey() string               { return c.prefix + "new/" + rand.Text() }

// operation is a row of the results. Its calls are numbered by n, and call 0 is not timed.
type operation struct {
	label
	// prepare, if set, runs for each call before any operation is measured.
	prepare, do func(ctx context.Context, c *caller, n int) error
}

var operations = []operation{
	{label{"get", "get"}, prepareGet, get},
	{label{"put-new", "put of a new key"}, nil, putNew},
	{label{"put-again", "put of a key just written"}, nil, putAgain},
	{label{"list", "first list of a prefix"}, prepareList, list},
	{label{"locked", "put that checks a lock"}, acquireLock, putLocked},
	{label{"txn-2", "transaction of 2 keys"}, nil, txn(2)},
	{label{"txn-16", "transaction of 16 keys"}, nil, txn(16)},
}

func prepareGet(ctx context.Context, c *caller, n int) error {
	return c.neighbor.Put(ctx, c.key("get", n), c.value)
}

func get(ctx context.Context, c *caller, n int) error {
	e, err := c.store.Get(ctx, c.key("get", n))
	if err == nil && string(e.Value) != string(c.value) {
		err = fmt.Errorf("%w: key %q does not hold the value that was written", errWrongResult, c.key("get", n))
	}
	return err
}

func putNew(ctx context.Context, c *caller, _ int) error {
	return c.store.Put(ctx, c.newKey(), c.value)
}

func putAgain(ctx context.Context, c *caller, _ int) error {
	value := make([]byte, valueSize)
	rand.Read(value) // Consul's API would not write the same value again.
	return c.store.Put(ctx, c.key("again", 0), value)
}

func prepareList(ctx context.Context, c *caller, n int) error {
	for i := range listedKeys {
		if err := c.neighbor.Put(ctx, fmt.Sprintf("%s/%d", c.key("list", n), i), c.value); err != nil {
			return err
		}
	}
	return nil
}

func list(ctx context.Context, c *caller, n int) error {
	prefix := c.key("list", n) + "/"
	found, err := c.store.Names(ctx, prefix)
	if err == nil && found != listedKeys {
		err = fmt.Errorf("%w: listed %d keys under %q, want %d", errWrongResult, found, prefix, listedKeys)
	}
	return err
}

// acquireLock takes one lock for all calls.
func acquireLock(ctx context.Context, c *caller, n int) (err error) {
	if n == 0 {
		c.lock, err = c.store.Lock(ctx, c.newKey())
	}
	return err
}

func putLocked(ctx context.Context, c *caller, _ int) error {
	return c.store.PutLocked(ctx, c.lock, c.newKey(), c.value)
}

// txn returns an operation that atomically writes size new keys.
func txn(size int) func(context.Context, *caller, int) error {
	return func(ctx context.Context, c *caller, _ int) error {
		keys := make([]string, size)
		for i := range keys {
			keys[i] = c.newKey()
		}
		return c.store.Txn(ctx, keys, c.value)
	}
}
