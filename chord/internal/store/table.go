package store

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"io/fs"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/objstorage"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/sstable/block"
	"github.com/cockroachdb/pebble/v2/sstable/block/blockkind"
	"github.com/cockroachdb/pebble/v2/sstable/colblk"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// paceBytes is how much of a table is read between pauses.
const paceBytes = 256 << 10

// errTableGone means that a compaction has removed a table before it could be examined.
var errTableGone = errors.New("a compaction has replaced the table")

// table is one of Pebble's tables, with the result of examining it. Several tables can share a file.
type table struct {
	span
	number, size uint64
	file         string

	fault    error   // the first error, or nil if the file is intact
	holes    []span  // the rows that each damaged block may have held, in order; a span can be empty
	badEnds  []int64 // where those blocks end
	serial   uint64  // see Damage.Serial
	examined time.Time
}

func (t *table) sameDamage(o table) bool {
	return slices.Equal(t.holes, o.holes) && slices.Equal(t.badEnds, o.badEnds)
}

func (t *table) loses(spans ...span) bool {
	return slices.ContainsFunc(t.holes, func(h span) bool { return slices.ContainsFunc(spans, h.overlaps) })
}

func (s *Store) tablePath(file string) string {
	return s.dir.fs.PathJoin(s.dir.join(databaseName), file)
}

// tables lists the tables in use. The caller must hold dbMu.
func (s *Store) tables() (tables []table, err error) {
	levels, err := s.db.SSTables()
	for _, info := range slices.Concat(levels...) {
		tables = append(tables, tableFromInfo(info))
	}
	return tables, err
}

func tableFromInfo(info pebble.SSTableInfo) table {
	t := table{number: uint64(info.FileNum), size: info.Size, file: info.BackingSSTNum.String() + tableSuffix}
	if t.span = (span{string(info.Smallest.UserKey), string(info.Largest.UserKey)}); !info.Largest.IsExclusiveSentinel() {
		t.end += "\x00"
	}
	return t
}

// tableOptions returns the options for reading and writing tables outside the database.
func (s *Store) tableOptions() *pebble.Options {
	o := s.pebbleOptions(nil, true)
	o.EnsureDefaults()
	return o
}

// examination holds the options of examine.
type examination struct {
	// patience is how long a block must stay unreadable to count as bad.
	patience time.Duration
	// pace is called between reads, and visit for each row in an intact block. Both may be nil. The value is
	// nil if the table has a newer one for the row.
	pace  func(bytes int) error
	visit func(row, value []byte)
}

// examine reads a table, from the disk and not the page cache where possible. It checks all blocks and records the
// result in t. The caller must hold dbMu.
func (s *Store) examine(t *table, e examination) error {
	c := &tableChecker{table: t, examination: e, store: s, path: s.tablePath(t.file)}
	var f vfs.File
	var info vfs.FileInfo
	err := c.confirm(func() (err error) {
		f, info, err = openWithInfo(s.dir.fs, c.path)
		return err
	})
	if errors.Is(err, fs.ErrNotExist) {
		if live, err := s.tables(); !slices.ContainsFunc(live, func(o table) bool { return o.number == t.number }) {
			return cmp.Or(err, errTableGone)
		}
	} else if c.aborted != nil {
		return c.aborted
	}
	if !c.passes(err) {
		t.holes = []span{t.span}
		return nil
	}
	defer f.Close()
	dropPageCache(f)
	c.content, c.size = f, info.Size()
	return c.check()
}

// examineContent is examine for a table that has been read.
func (s *Store) examineContent(t *table, content []byte) error {
	c := &tableChecker{table: t, store: s, content: bytes.NewReader(content), size: int64(len(content))}
	return c.check()
}

// tableChecker checks the content of a table, which it serves to its reader as an objstorage.Readable.
type tableChecker struct {
	*table
	examination
	store   *Store
	path    string
	content io.ReaderAt
	size    int64
	reader  *sstable.Reader

	lastEnd  int64 // of the latest read
	unpaced  int   // bytes read since the last pause
	visiting bool  // all blocks have been checked
	aborted  error // why the examination has no result
}

func (c *tableChecker) check() (err error) {
	c.reader, err = sstable.NewReader(c.store.running, c, c.store.tableOptions().MakeReaderOptions())
	if err == nil {
		defer c.reader.Close()
		err = c.checkBlocks()
	}
	switch {
	case c.aborted != nil:
		return c.aborted
	case !c.passes(err):
		c.holes = []span{c.span}
	case c.visit != nil:
		c.visiting = true
		err = c.visitRows()
		return cmp.Or(c.aborted, err)
	}
	return nil
}

func (c *tableChecker) ReadAt(_ context.Context, p []byte, off int64) error {
	c.lastEnd = off + int64(len(p))
	c.unpaced += len(p)
	if c.pace != nil && c.unpaced >= paceBytes && c.aborted == nil {
		c.aborted = c.pace(c.unpaced)
		c.unpaced = 0
	}
	c.aborted = cmp.Or(c.aborted, c.store.running.Err())
	if c.aborted != nil {
		return c.aborted
	}
	if c.visiting && slices.Contains(c.badEnds, c.lastEnd) {
		return c.fault
	}
	err := c.confirm(func() error { return readBlock(c.content, c.size, p, off) })
	if c.visiting {
		c.aborted = err // the caller would miss the rows that follow
	}
	return err
}

// confirm runs a read, and makes sure that an EIO comes from a bad sector. An error that says nothing about the table
// aborts the examination.
func (c *tableChecker) confirm(read func() error) error {
	err := read()
	if errors.Is(err, syscall.EIO) && !c.store.disk.isBad(blockEnd{c.path, c.lastEnd}) {
		began := time.Now()
		err = c.store.disk.reread(c.path, read, func() bool {
			return time.Since(began) < c.patience && c.store.running.Err() == nil
		})
		if err != nil {
			c.patience = 0 // a table can have thousands of bad blocks
		}
	}
	if errors.Is(err, errDiskUnreadable) || (err != nil && !isBadBlock(err)) {
		c.aborted = err
	} else if err != nil {
		c.aborted = c.store.running.Err()
	}
	return err
}

func (c *tableChecker) Size() int64 { return c.size }

func (c *tableChecker) Close() error { return nil }

func (c *tableChecker) NewReadHandle(objstorage.ReadBeforeSize) objstorage.ReadHandle {
	h := objstorage.MakeNoopReadHandle(c)
	return &h
}

// passes reports whether err is nil, and otherwise records it as a fault of the block that was read last.
func (c *tableChecker) passes(err error) bool {
	if err != nil {
		c.fault, c.badEnds = cmp.Or(c.fault, err), append(c.badEnds, c.lastEnd)
	}
	return err == nil
}

// checkBlock reads a block, if it exists, and passes it to use, unless that is nil.
func (c *tableChecker) checkBlock(h block.Handle, use func(data []byte) error) error {
	if h.Length == 0 {
		return nil
	}
	b, err := c.reader.BlockReader().Read(context.Background(), block.NoReadEnv, nil, h, blockkind.Metadata, func(*block.Metadata, []byte) error { return nil })
	if err != nil {
		return err
	}
	defer b.Release()
	if use == nil {
		return nil
	}
	return use(b.BlockData())
}

// checkBlocks checks every block. It returns an error if the damage affects the whole table.
func (c *tableChecker) checkBlocks() error {
	layout, err := c.reader.Layout()
	if err != nil {
		return err
	}
	if !layout.Format.BlockColumnar() {
		return c.reader.ValidateBlockChecksums()
	}
	for _, h := range []block.Handle{layout.RangeDel, layout.RangeKey} {
		if err := c.checkBlock(h, nil); err != nil {
			return err
		}
	}
	for _, filter := range layout.Filter {
		c.passes(c.checkBlock(filter.Handle, nil))
	}
	for _, h := range layout.ValueBlock { // these hold only overwritten values
		c.passes(c.checkBlock(h, nil))
	}
	var rows span
	var damaged []span
	checkData := func(index []byte) error {
		var it colblk.IndexIter
		if err := it.Init(c.reader.Comparer, index, sstable.NoTransforms); err != nil {
			return err
		}
		for ok := it.First(); ok; ok = it.Next() {
			h, err := it.BlockHandleWithProperties()
			if err != nil {
				return err
			}
			if rows = (span{rows.end, string(it.Separator()) + "\x00"}); !c.passes(c.checkBlock(h.Handle, nil)) {
				damaged = append(damaged, rows)
			}
		}
		return nil
	}
	for _, h := range layout.Index {
		if err := c.checkBlock(h, checkData); err != nil {
			return err
		}
	}
	c.visiting = true
	for _, rows := range damaged {
		rows.start = c.afterLastRow(rows.start)
		c.holes = append(c.holes, rows.clip(c.span))
	}
	return nil
}

// afterLastRow moves the start of a hole back to just after the last row of the previous block. The index may put the
// border further on, but a read of anything between the two steps into the damaged block. Reads also pass over the
// deleted rows that a compaction has kept for a cut, so those do not count.
func (c *tableChecker) afterLastRow(start string) string {
	separator, ok := strings.CutSuffix(start, "\x00")
	if !ok { // It is the first block.
		return start
	}
	it, err := c.reader.NewIter(sstable.IterTransforms{HideObsoletePoints: true}, nil, nil, sstable.AssertNoBlobHandles)
	if err != nil {
		return start
	}
	defer it.Close()                            // It has only the errors of damaged blocks. ReadAt records any other.
	if it.SeekGE([]byte(separator), 0) != nil { // The separator is a row.
		return start
	}
	last := it.SeekLT([]byte(separator), 0)
	if last == nil { // The previous block is damaged too, or has only such rows, in which case no read enters it.
		return start
	}
	return string(last.K.UserKey) + "\x00"
}

// visitRows reads from the start of the table and from the end of each hole, up to the next hole.
func (c *tableChecker) visitRows() error {
	for _, hole := range slices.Concat([]span{{}}, c.holes) {
		it, err := c.reader.NewIter(sstable.NoTransforms, nil, []byte(c.end), sstable.AssertNoBlobHandles)
		if err != nil {
			return err
		}
		for kv := it.SeekGE([]byte(max(c.start, hole.end)), 0); kv != nil; kv = it.Next() {
			var value []byte
			if kv.V.IsInPlaceValue() {
				value = kv.InPlaceValue()
			}
			c.visit(kv.K.UserKey, value)
		}
		if err := it.Close(); err != nil && len(c.holes) == 0 {
			return err
		}
	}
	return nil
}
