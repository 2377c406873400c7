package store

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/chord-plugin/chord-plugin/chord/internal/barrier"
)

// Pebble takes a damaged manifest, and a missing or truncated log, for the result of a crash. It opens without
// the affected batches, and deletes the tables that it no longer knows. So the store numbers its batches, and
// checks that all are there before it lets Pebble write.
//
//   - Each batch adds a row with its number and deletes that of its predecessor. A gap leaves two rows. The
//     first batch also adds a row that stays, for a gap at the beginning.
//   - Once a batch is synced, and before it is acknowledged, its number goes to the receipt file. If the last
//     batches are lost, the receipt is ahead of the row. It is synced only at a start and a stop: a power
//     loss can leave it behind, but never ahead.

// receiptBytes is the size of the receipt file: Identity.Node, the number of a batch, and a checksum.
const receiptBytes = nodeBytes + 8 + 4

// receipt describes the last durable batch. Store.applying guards changes to it.
type receipt struct {
	store *Store

	batch   uint64
	counted atomic.Uint64 // how many batches count toward Progress
	file    vfs.File      // nil while the store opens, and in memory
	scratch [receiptBytes]byte
}

// Progress returns the sum of the durable marks and the number of batches in which the
// shards have written. Of two states of one directory, the older has less.
func (s *Store) Progress() uint64 {
	sum := s.receipt.counted.Load()
	for shard := range s.Shards() {
		sum += s.Mark(shard).HighWater // no overflow: at most MaxShards marks of at most 2^53
	}
	return sum
}

// numberBatch makes b the successor of the last batch.
func (r *receipt) numberBatch(b *pebble.Batch, counted uint64) error {
	key := func(batch uint64) []byte {
		return binary.BigEndian.AppendUint64(append(r.scratch[:0], tableBatch), batch)
	}
	if r.batch == 0 {
		if err := b.Set([]byte{tableBatch}, binary.BigEndian.AppendUint64([]byte{rowVersion}, uint64(r.store.Shards())), nil); err != nil {
			return err
		}
	} else {
		// Unlike Delete, this leaves no tombstone in the tables.
		if err := b.SingleDelete(key(r.batch), nil); err != nil {
			return err
		}
	}
	k := key(r.batch + 1)
	return b.Set(k, binary.BigEndian.AppendUint64(append(k[len(k):], rowVersion), counted), nil)
}

// write writes the number of the last batch to the file. An error fails the store.
func (r *receipt) write() {
	if r.file == nil || !barrier.Holds(barrier.Receipt) {
		return
	}
	b := binary.BigEndian.AppendUint64(append(r.scratch[:0], r.store.identity.Node...), r.batch)
	_, _ = r.file.WriteAt(binary.BigEndian.AppendUint32(b, crc32.Checksum(b, castagnoli)), 0)
}

// open opens or creates the file, and brings it up to date.
func (r *receipt) open() (err error) {
	if r.store.opts.Memory {
		return nil
	}
	if r.file, err = r.store.disk.OpenReadWrite(r.store.dir.join(receiptName), vfs.WriteCategoryUnspecified); err != nil {
		return err
	}
	r.write()
	return errors.Join(r.file.Sync(), syncDir(r.store.disk, r.store.dir.path))
}

// read returns the number in the file, or 0 if the file is missing, damaged or another member's.
func (r *receipt) read() uint64 {
	f, err := r.store.disk.Open(r.store.dir.join(receiptName)) // the disk records I/O errors
	if err != nil {
		return 0
	}
	defer f.Close()
	var b [receiptBytes]byte
	n, _ := f.ReadAt(b[:], 0)
	if node, batch := parseReceipt(b[:n]); bytes.Equal(node, r.store.identity.Node) {
		return batch
	}
	return 0
}

// NodeOf returns Identity.Node of the store in dir without opening it, or nil if its receipt file is damaged too.
func NodeOf(fsys vfs.FS, dir string) []byte {
	d := newDirectory(fsys, dir)
	b, _ := readFile(d.fs, d.join(receiptName), receiptBytes) // parseReceipt rejects what an error leaves
	node, _ := parseReceipt(b)
	return node
}

// parseReceipt returns zero values if the receipt is damaged.
func parseReceipt(b []byte) (node []byte, batch uint64) {
	if len(b) != receiptBytes || binary.BigEndian.Uint32(b[nodeBytes+8:]) != crc32.Checksum(b[:nodeBytes+8], castagnoli) {
		return nil, 0
	}
	return b[:nodeBytes], binary.BigEndian.Uint64(b[nodeBytes:])
}

// loadLastBatch loads the row of the last batch, and returns ErrDamaged if there is a gap before it.
func (r *receipt) loadLastBatch() error {
	hasFirst := false
	return r.store.forEachRow(tableBatch, nil, func(key, row []byte) error {
		if len(key) != 0 && len(key) != 8 || len(row) != 9 || row[0] != rowVersion {
			return fmt.Errorf("invalid batch number: %d bytes, not a row of version %d", len(row), rowVersion)
		}
		switch n := binary.BigEndian.Uint64(row[1:]); {
		case len(key) == 0 && n != uint64(r.store.Shards()):
			return fmt.Errorf("the database has %d shards, but the FORMAT file says %d", n, r.store.Shards())
		case len(key) == 0:
			hasFirst = true
		case !hasFirst || r.batch > 0:
			return fmt.Errorf("batch %d of writes is missing, because a log or a part of the manifest is lost", r.batch+1)
		default:
			r.batch = binary.BigEndian.Uint64(key)
			r.counted.Store(n)
		}
		return nil
	})
}

// check returns ErrDamaged if the last batches are missing. Without a receipt, it requires a log.
func (r *receipt) check() error {
	switch want, have := r.read(), r.batch; {
	case want == have+1 && !barrier.Holds(barrier.LastBatch):
		return nil
	case want > have:
		return fmt.Errorf("%w: the member has acknowledged %d batches of writes and has only %d, because a log or a part of the manifest is lost", ErrDamaged, want, have)
	case want > 0:
		return nil
	case have > 0:
		r.store.log.Warn("the file "+receiptName+" is missing or damaged, so this start cannot detect a truncated log", "dir", r.store.dir.path)
	}
	names, err := r.store.disk.List(r.store.dir.join(databaseName))
	if err == nil && !slices.ContainsFunc(names, func(name string) bool { return strings.HasSuffix(name, logSuffix) }) {
		return fmt.Errorf("%w: the write-ahead log is missing", ErrDamaged)
	}
	return err
}
