package peers

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/chord-plugin/chord-plugin/integration/bench/internal/kv"
)

// lockRecord is the key that tells all clients, in any process, which lock to check.
const lockRecord = "lock"

// acquireLock takes a lock, verifies that the system checks it, and publishes it at lockRecord. Each attempt
// uses a new key, because a failed attempt may have acquired its own.
func acquireLock(ctx context.Context, c *client) error {
	locker := c.store.(kv.Locker)
	lock, err := locker.Lock(ctx, fmt.Sprintf("locks/%d", c.rng.Uint64()))
	if err != nil {
		return err
	}
	notHeld := kv.Lock{Key: lock.Key + "/other", Holder: lock.Holder}
	if locker.PutLocked(ctx, notHeld, lockRecord, nil) == nil {
		return fmt.Errorf("%w: a put succeeded although its lock was not held", errWrongResult)
	}
	record, err := json.Marshal(lock)
	if err != nil {
		return err
	}
	return locker.PutLocked(ctx, lock, lockRecord, record)
}

// putLocked is like put, but checks the lock that all clients share. A client's first call also reads
// lockRecord.
func putLocked(ctx context.Context, c *client) error {
	if c.lock.Key == "" {
		record, err := c.store.Get(ctx, lockRecord)
		if err != nil {
			return err
		}
		if err := json.Unmarshal(record.Value, &c.lock); err != nil {
			return fmt.Errorf("%w: key %q: %w", errWrongResult, lockRecord, err)
		}
	}
	return c.store.(kv.Locker).PutLocked(ctx, c.lock, c.randomKey(), c.value(valueSize))
}
