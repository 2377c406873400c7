package store

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
)

// rowWrite is a write to a row, as a table or a log holds it.
type rowWrite struct {
	key   string
	value []byte
	seq   pebble.SeqNum
	set   bool // false for a deletion
}

// rowCursor is a position in a table or in the logs.
type rowCursor struct {
	rowWrite
	next func() (rowWrite, bool)
	stop func()
}

func (c *rowCursor) advance() (ok bool) {
	c.rowWrite, ok = c.next()
	return ok
}

// rows yields the newest readable version of each row in a span. A table is open only while the merge is
// within its bounds.
func (f *remainingFiles) rows(keys span) iter.Seq2[rowWrite, error] {
	return func(yield func(rowWrite, error) bool) {
		var open []*rowCursor
		var failed error
		defer func() {
			for _, c := range open {
				c.stop()
			}
		}()
		add := func(rows iter.Seq[rowWrite]) {
			c := &rowCursor{}
			if c.next, c.stop = iter.Pull(rows); c.advance() {
				open = append(open, c)
			}
		}
		first, _ := slices.BinarySearchFunc(f.logged, keys.start, func(r rowWrite, key string) int { return strings.Compare(r.key, key) })
		add(slices.Values(f.logged[first:]))
		waiting := slices.DeleteFunc(slices.Clone(f.tables), func(t remainingTable) bool { return !t.overlaps(keys) })
		slices.SortFunc(waiting, func(a, b remainingTable) int { return strings.Compare(a.start, b.start) })
		for failed == nil && f.store.running.Err() == nil {
			row := rowWrite{key: keys.end}
			for _, c := range open {
				if c.key < row.key || c.key == row.key && f.supersedes(&c.rowWrite, &row) {
					row = c.rowWrite
				}
			}
			if len(waiting) > 0 && waiting[0].start <= row.key {
				t := waiting[0]
				waiting = waiting[1:]
				add(func(yield func(rowWrite) bool) {
					if err := f.readTable(t, keys.clip(t.span), yield); err != nil {
						failed = fmt.Errorf("read %s: %w", t.file, err)
					}
				})
				continue
			}
			if row.key == keys.end || row.set && !yield(row, nil) {
				return
			}
			open = slices.DeleteFunc(open, func(c *rowCursor) bool { return c.key == row.key && !c.advance() })
		}
		yield(rowWrite{}, cmp.Or(failed, f.store.running.Err()))
	}
}

// supersedes compares two versions of a row. Compactions reset sequence numbers, so an obsolete file can have
// the higher one. If such files may be included, the ballots of cells decide.
func (f *remainingFiles) supersedes(a, b *rowWrite) bool {
	if f.guessing && a.set && b.set && a.key[0] == tableCell {
		x, errA := register.DecodeBrief(a.value)
		y, errB := register.DecodeBrief(b.value)
		if errA == nil && errB == nil && x.Accepted != y.Accepted {
			return y.Accepted.Less(x.Accepted)
		}
	}
	return a.seq > b.seq
}

// readTable yields the table's newest version of each row in a span, except for those in its holes.
func (f *remainingFiles) readTable(t remainingTable, keys span, yield func(rowWrite) bool) error {
	if slices.Contains(t.holes, t.span) {
		return nil
	}
	file, err := vfs.Default.Open(f.store.tablePath(t.file))
	if err != nil {
		return err
	}
	readable, err := sstable.NewSimpleReadable(file)
	if err != nil {
		return errors.Join(err, file.Close())
	}
	reader, err := sstable.NewReader(f.store.running, readable, f.store.tableOptions().MakeReaderOptions())
	if err != nil {
		return errors.Join(err, file.Close())
	}
	defer reader.Close()
	for i, hole := range slices.Concat([]span{{}}, t.holes) {
		if keys.start = max(keys.start, hole.end); keys.start >= keys.end {
			break
		}
		it, err := reader.NewIter(sstable.NoTransforms, nil, []byte(keys.end), sstable.AssertNoBlobHandles)
		if err != nil {
			return err
		}
		for kv := it.SeekGE([]byte(keys.start), 0); kv != nil; kv = it.Next() {
			key := string(kv.K.UserKey)
			if key < keys.start {
				continue // an older version
			}
			value, _, err := kv.Value(nil)
			if err != nil || !yield(rowWrite{key, bytes.Clone(value), max(kv.SeqNum(), t.minSeq), isSet(kv.Kind())}) {
				return errors.Join(err, it.Close())
			}
			keys.start = key + "\x00"
		}
		// Only a known hole may end the iteration early.
		if err := it.Close(); err == nil || i == len(t.holes) {
			return err
		}
	}
	return nil
}
