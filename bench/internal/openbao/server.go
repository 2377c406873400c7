package openbao

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/hashicorp/go-hclog"
	metrics "github.com/hashicorp/go-metrics/compat"
	"github.com/openbao/openbao/sdk/v2/helper/locksutil"
	"github.com/openbao/openbao/sdk/v2/physical"

	"github.com/chord-plugin/chord-plugin/backend/hosting"
	adapter "github.com/chord-plugin/chord-plugin/backend/openbao"
)

const (
	// valueSize is the size of every stored value in bytes, about that of an encrypted secret or token.
	valueSize = 512
	// keptVersions is how many versions of a secret kv version 2 keeps by default.
	keptVersions = 10
)

// A server makes the storage calls that OpenBao 2.6.2 makes for each request, in the same order.
type server struct {
	storage physical.TransactionalBackend
	// locks serialize the writes of a secret.
	locks []*locksutil.LockEntry
	// writes and logins count the requests, to name their keys.
	writes, logins atomic.Int64
	// filled is set once the folder that is read and listed has its secrets.
	filled bool
}

// activate follows the changes as every server does, acquires and registers the lock, so that all writes are
// fenced, and enables the cache.
func activate(ctx context.Context, store *hosting.Store) (*server, error) {
	b := adapter.New(store)
	ha, ok := b.(physical.FencingHABackend)
	if !ok {
		return nil, errors.New("the plugin does not support fences")
	}
	if follower, ok := b.(physical.CacheInvalidationBackend); ok {
		follower.HookInvalidate(func(...string) {}) // The active server ignores invalidations.
	}
	lock, err := ha.LockWith("core/lock", "bench")
	if err != nil {
		return nil, err
	}
	if lost, err := lock.Lock(ctx.Done()); lost == nil {
		return nil, errors.Join(err, ctx.Err())
	}
	if err := ha.RegisterActiveNodeLock(lock); err != nil {
		return nil, err
	}
	cache := physical.NewCache(b, 0, hclog.NewNullLogger(), &metrics.BlackholeSink{})
	cache.SetEnabled(true)
	storage, ok := cache.(physical.TransactionalBackend)
	if !ok {
		return nil, errors.New("the plugin does not support transactions")
	}
	return &server{storage: storage, locks: locksutil.CreateLocks()}, nil
}

// put stores a value that begins with a number.
func put(ctx context.Context, b physical.Backend, key string, number uint64) error {
	value := make([]byte, valueSize)
	binary.BigEndian.PutUint64(value, number)
	return b.Put(ctx, &physical.Entry{Key: key, Value: value})
}

// get returns the number that put stored, or 0 if the key is missing.
func get(ctx context.Context, b physical.Backend, key string) (uint64, error) {
	e, err := b.Get(ctx, key)
	if e == nil {
		return 0, err
	}
	return binary.BigEndian.Uint64(e.Value), err
}

// mustGet is get for a key that exists.
func mustGet(ctx context.Context, b physical.Backend, key string) (uint64, error) {
	number, err := get(ctx, b, key)
	if err == nil && number == 0 {
		err = fmt.Errorf("key %q is missing", key)
	}
	return number, err
}

// inTx calls f in a transaction, and always ends with Rollback, even if f has committed.
func inTx(ctx context.Context, begin func(context.Context) (physical.Transaction, error), f func(physical.Transaction) error) error {
	tx, err := begin(ctx)
	if err != nil {
		return err
	}
	defer func() { _ = tx.Rollback(ctx) }() // It fails after a commit.
	return f(tx)
}

// metadataKey is the key that holds the number of a secret's current version.
func metadataKey(secret string) string { return "logical/kv/metadata/" + secret }

func versionKey(secret string, version uint64) string {
	return fmt.Sprintf("logical/kv/versions/%s/%d", secret, version)
}

// writeSecret adds a version to a secret in kv version 2.
func (s *server) writeSecret(ctx context.Context, secret string) error {
	if _, err := get(ctx, s.storage, metadataKey(secret)); err != nil { // Tells a create from an update, for the policy.
		return err
	}
	lock := locksutil.LockForKey(s.locks, secret)
	lock.Lock()
	defer lock.Unlock()
	return inTx(ctx, s.storage.BeginTx, func(tx physical.Transaction) error {
		version, err := get(ctx, tx, metadataKey(secret))
		if err != nil {
			return err
		}
		version++
		if err := errors.Join(put(ctx, tx, versionKey(secret, version), version), put(ctx, tx, metadataKey(secret), version)); err != nil {
			return err
		}
		for old := max(version, keptVersions) - keptVersions; old > 0; old-- {
			found, err := get(ctx, tx, versionKey(secret, old))
			if err != nil {
				return err
			}
			if found == 0 {
				break
			}
			if err := tx.Delete(ctx, versionKey(secret, old)); err != nil {
				return err
			}
		}
		return tx.Commit(ctx)
	})
}

// readSecret reads the current version of a secret in kv version 2.
func (s *server) readSecret(ctx context.Context, secret string) error {
	return inTx(ctx, s.storage.BeginReadOnlyTx, func(tx physical.Transaction) error {
		lock := locksutil.LockForKey(s.locks, secret)
		lock.RLock()
		defer lock.RUnlock()
		version, err := mustGet(ctx, tx, metadataKey(secret))
		if err != nil {
			return err
		}
		_, err = mustGet(ctx, tx, versionKey(secret, version))
		return err
	})
}

// listSecrets lists a folder in kv version 2, and checks the number of names.
func (s *server) listSecrets(ctx context.Context, folder string, want int) error {
	return inTx(ctx, s.storage.BeginReadOnlyTx, func(tx physical.Transaction) error {
		names, err := tx.List(ctx, metadataKey(folder))
		if err == nil && len(names) != want {
			err = fmt.Errorf("the folder has %d names instead of %d", len(names), want)
		}
		return err
	})
}

// roleKeys are the keys that an AppRole login reads. The first two resolve the role.
var roleKeys = []string{"auth/approle/role_id/1", "auth/approle/role/bench", "auth/approle/secret_id/1", "auth/approle/accessor/1"}

func (s *server) createRole(ctx context.Context) error {
	for _, key := range roleKeys {
		if err := put(ctx, s.storage, key, 1); err != nil {
			return err
		}
	}
	return nil
}

// login resolves the role, checks a secret ID without a limit on its uses, and stores a token and its lease.
func (s *server) login(ctx context.Context) error {
	for _, keys := range [][]string{roleKeys[:2], roleKeys} {
		err := inTx(ctx, s.storage.BeginTx, func(tx physical.Transaction) error {
			for _, key := range keys {
				if _, err := mustGet(ctx, tx, key); err != nil {
					return err
				}
			}
			return tx.Commit(ctx)
		})
		if err != nil {
			return err
		}
	}
	token := s.logins.Add(1)
	for _, folder := range []string{"sys/token/accessor/", "sys/token/id/", "sys/expire/id/auth/approle/login/"} {
		if err := put(ctx, s.storage, fmt.Sprint(folder, token), 1); err != nil {
			return err
		}
	}
	return nil
}
