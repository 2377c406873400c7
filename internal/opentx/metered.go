package opentx

import (
	"context"

	"github.com/chord-plugin/chord-plugin/backend"
)

// MaxBytes limits the total size of the keys and values written by all open transactions of a Table. Each
// key counts once per transaction. The limit allows 16 transactions of the maximum size. Beyond it, writes
// fail with backend.NotReady and change nothing.
const MaxBytes = 256 << 20

// metered is a transaction whose writes count against MaxBytes.
type metered[ID comparable] struct {
	backend.Tx
	table *Table[ID]
	entry *entry
}

// Put stores value at key if MaxBytes allows it.
func (m *metered[ID]) Put(ctx context.Context, key string, value []byte, opts backend.PutOptions) error {
	return m.write(key, len(value), func() error { return m.Tx.Put(ctx, key, value, opts) })
}

// Delete removes key if MaxBytes allows the deletion to be recorded.
func (m *metered[ID]) Delete(ctx context.Context, key string, opts backend.DeleteOptions) error {
	return m.write(key, 0, func() error { return m.Tx.Delete(ctx, key, opts) })
}

// write runs f, which writes size bytes at key. A failed write leaves the transaction unchanged and is not
// counted.
func (m *metered[ID]) write(key string, size int, f func() error) error {
	before, err := m.table.reserve(m.entry, key, len(key)+size)
	if err != nil {
		return err
	}
	if err := f(); err != nil {
		m.table.restore(m.entry, key, len(key)+size, before)
		return err
	}
	return nil
}

// reserve charges a transaction n bytes for key, and returns the previous charge that it replaces.
func (t *Table[ID]) reserve(e *entry, key string, n int) (before int, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	before = e.sizes[key]
	for n > before && t.totalBytes+n-before > MaxBytes && t.evictIdle() {
	}
	if n > before && t.totalBytes+n-before > MaxBytes {
		return 0, backend.Errorf(backend.NotReady, key, "the open transactions have written %d bytes, and %d more would exceed the limit of %d; "+
			"the transaction is unchanged: commit others or roll them back, and try again", t.totalBytes, n-before, MaxBytes)
	}
	t.set(e, key, n)
	return before, nil
}

// restore undoes a reserve, unless another write of the key followed it.
func (t *Table[ID]) restore(e *entry, key string, n, before int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if e.sizes[key] == n {
		t.set(e, key, before)
	}
}

// set sets the charge for key to n bytes. The caller holds mu.
func (t *Table[ID]) set(e *entry, key string, n int) {
	t.totalBytes += n - e.sizes[key]
	if e.sizes[key] = n; n == 0 {
		delete(e.sizes, key)
	}
}

// free removes all charges of a finished transaction. The caller holds mu.
func (t *Table[ID]) free(e *entry) {
	for _, n := range e.sizes {
		t.totalBytes -= n
	}
	clear(e.sizes)
}
