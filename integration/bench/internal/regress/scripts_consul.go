package regress

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	consul "github.com/hashicorp/consul/api"
	"golang.org/x/sync/errgroup"

	"github.com/chord-plugin/chord-plugin/internal/base/sleep"
)

// These scripts use Consul's own client, whose requests take other paths through an agent than those of httpapi.Client.

const (
	// restTime is how long a watcher waits on a prefix that does not change.
	restTime = time.Second
	// A watcher that skips entries follows watchedWrites, which are writePause apart.
	watchedWrites = 18
	writePause    = time.Second / 3
)

// callConsul is like call, for Consul's client.
func (c *caller) callConsul(name string, f func(ctx context.Context, kv *consul.KV) error) {
	c.call(name, func(ctx context.Context) error {
		client, err := consul.NewClient(&consul.Config{Address: c.url, Token: c.token, HttpClient: &http.Client{Transport: c.transport}})
		if err != nil {
			return err
		}
		return f(ctx, client.KV())
	})
}

func putReady(ctx context.Context, kv *consul.KV, key string) error {
	_, err := kv.Put(&consul.KVPair{Key: key, Value: []byte("ready")}, new(consul.WriteOptions).WithContext(ctx))
	return err
}

func writeUnchanged(c *caller) {
	put := func(ctx context.Context, kv *consul.KV) error { return putReady(ctx, kv, c.key) }
	c.callConsul("Consul's put", put)
	c.callConsul("Consul's unchanged put", put)

	ops := consul.KVTxnOps{{Verb: consul.KVSet, Key: c.key + "/a"}, {Verb: consul.KVSet, Key: c.key + "/b"}}
	commit := func(ctx context.Context, kv *consul.KV) error {
		committed, _, _, err := kv.Txn(ops, new(consul.QueryOptions).WithContext(ctx))
		if err == nil && !committed {
			return errors.New("the transaction was rolled back")
		}
		return err
	}
	c.callConsul("Consul's transaction of two sets", commit)
	c.callConsul("Consul's unchanged transaction", commit)
}

// awaitChange sends a blocking query for the caller's prefix, and returns the entries and the index of the answer.
func (c *caller) awaitChange(ctx context.Context, kv *consul.KV, index uint64) (consul.KVPairs, uint64, error) {
	opts := &consul.QueryOptions{WaitIndex: index, WaitTime: restTime}
	pairs, meta, err := kv.List(c.key, opts.WithContext(ctx))
	if err != nil {
		return nil, 0, err
	}
	return pairs, meta.LastIndex, nil
}

// watchAtRest counts the answers for a prefix that does not change, with either index of the last answer.
func watchAtRest(c *caller) {
	c.callConsul("Consul's put", func(ctx context.Context, kv *consul.KV) error { return putReady(ctx, kv, c.key) })
	for _, source := range []string{"X-Consul-Index", "ModifyIndex"} {
		c.callConsul("watch from "+source, func(ctx context.Context, kv *consul.KV) error {
			var index uint64
			for began := time.Now(); time.Since(began) < restTime; {
				pairs, next, err := c.awaitChange(ctx, kv, index)
				if err != nil {
					return err
				}
				c.count("answers at rest from " + source)
				index = next
				if source == "ModifyIndex" && len(pairs) > 0 {
					index = pairs[0].ModifyIndex
				}
			}
			return nil
		})
	}
}

// watchAndSkip counts the entries that a watcher handles if it skips those up to its last index.
func watchAndSkip(c *caller) {
	c.callConsul("watch that skips entries", func(ctx context.Context, kv *consul.KV) error {
		both, ctx := errgroup.WithContext(ctx)
		both.Go(func() error { return c.writeSteadily(ctx, kv) })
		both.Go(func() error { return c.handleAllWrites(ctx, kv) })
		return both.Wait()
	})
}

func (c *caller) writeSteadily(ctx context.Context, kv *consul.KV) error {
	for i := range watchedWrites {
		if err := putReady(ctx, kv, fmt.Sprint(c.key, "/", i)); err != nil {
			return err
		}
		if err := sleep.For(ctx, writePause); err != nil {
			return err
		}
	}
	return nil
}

// handleAllWrites returns once it has handled each key of writeSteadily. If it misses one, it times out.
func (c *caller) handleAllWrites(ctx context.Context, kv *consul.KV) error {
	var index uint64
	for handled := map[string]bool{}; len(handled) < watchedWrites; {
		pairs, next, err := c.awaitChange(ctx, kv, index)
		if err != nil {
			return err
		}
		for _, pair := range pairs {
			if pair.ModifyIndex > index {
				handled[pair.Key] = true
				c.count("entries that are not skipped")
			}
		}
		index = next
	}
	return nil
}
