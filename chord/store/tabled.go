package store

import (
	"hash/maphash"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
)

// tabledSlots is several times the cells that fill a memtable.
const tabledSlots = 1 << 17

// tabled knows of most keys that all which was written of them is in Pebble's tables. Those have
// filters. A memtable has none, and to search it is most of the time that a look for a new key takes.
//
// It goes by the numbers that Pebble gives to the rows of batches, one after the other. Memtables
// go into tables in the order of these numbers. Keys share slots, which can only make one seem younger.
type tabled struct {
	// Each of these is the number behind the last row that it stands for.
	applied atomic.Uint64 // all batches so far
	flushed atomic.Uint64 // what is in tables
	opened  uint64        // what was written until the store was open, of whose keys slots know nothing
	slots   [tabledSlots]atomic.Uint64
}

var tabledSeed = maphash.MakeSeed()

func (t *tabled) slot(key string) *atomic.Uint64 {
	return &t.slots[maphash.String(tabledSeed, key)%tabledSlots]
}

// apply writes a batch and waits for its sync. It takes all batches of a database, one at a time.
func (t *tabled) apply(db *pebble.DB, b *pebble.Batch) error {
	rows := uint64(b.Count())
	err := db.Apply(b, pebble.Sync)
	t.applied.Store(max(uint64(b.SeqNum()), t.applied.Load()) + rows) // a very large batch forgets its number
	return err
}

// wrote is told the requests of a batch that was applied, before anybody is told that they are durable.
func (t *tabled) wrote(batch []request) {
	applied := t.applied.Load()
	for i := range batch {
		for j := range batch[i].writes {
			t.slot(batch[i].writes[j].Key).Store(applied)
		}
	}
}

// flushEnded is told of each flush, once readers see its tables.
func (t *tabled) flushEnded(info pebble.FlushInfo) {
	if info.Err != nil {
		return
	}
	for _, table := range info.Output {
		t.flushed.Store(max(t.flushed.Load(), uint64(table.LargestSeqNum)+1))
	}
}

// has reports whether the tables say all that is durable of a key, to a reader that begins later.
func (t *tabled) has(key string) bool { return max(t.slot(key).Load(), t.opened) <= t.flushed.Load() }
