package store

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"syscall"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/objstorage"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/sstable/block"
	"github.com/cockroachdb/pebble/v2/sstable/block/blockkind"
	"github.com/cockroachdb/pebble/v2/sstable/colblk"
)

// readChunk is how much of a table is read at a time.
const readChunk = 256 << 10

// errTableGone means that a compaction has removed a table before it could be examined.
var errTableGone = errors.New("a compaction has replaced the table")

// table is one of Pebble's tables, with the result of examining it. Several tables can share a file.
type table struct {
	span
	number, size uint64
	file         string

	fault   error   // the first error, or nil if the file is intact
	holes   []span  // the rows that each damaged block may have held, in order; a span can be empty
	badEnds []int64 // where those blocks end
	serial  uint64  // see Damage.Serial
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

// examine reads a table from the disk, checks all of its blocks and records the result in t. It calls pace
// after each read, and visit with the key of each row in an intact block. Both may be nil. The caller must
// hold dbMu.
func (s *Store) examine(t *table, pace func(bytes int) error, visit func(row []byte)) error {
	content, err := s.readUncached(s.tablePath(t.file), pace)
	if errors.Is(err, syscall.EIO) { // one failure does not show a bad sector
		content, err = s.readUncached(s.tablePath(t.file), pace)
	}
	switch {
	case errors.Is(err, fs.ErrNotExist):
		if live, err := s.tables(); !slices.ContainsFunc(live, func(o table) bool { return o.number == t.number }) {
			return cmp.Or(err, errTableGone)
		}
	case errors.Is(err, syscall.EIO): // Pebble's own read of that sector would fail the store
		return s.Abandon(fmt.Sprintf("the disk cannot read %s: %v", t.file, err))
	case err != nil:
		return err
	}
	return s.examineContent(t, content, visit)
}

// examineContent is examine for a table that has been read.
func (s *Store) examineContent(t *table, content []byte, visit func(row []byte)) (err error) {
	c := &tableChecker{table: t, content: bytes.NewReader(content)}
	if c.reader, err = sstable.NewReader(s.running, c, s.tableOptions().MakeReaderOptions()); err == nil {
		defer c.reader.Close()
		err = c.checkBlocks()
	}
	if !c.passes(err) {
		t.holes = []span{t.span}
	} else if visit != nil {
		return c.visitRows(visit)
	}
	return nil
}

// readUncached returns the content of a file. Where possible, it comes from the disk and not the page cache.
func (s *Store) readUncached(path string, pace func(bytes int) error) ([]byte, error) {
	f, err := s.dir.fs.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	dropPageCache(f)
	content := make([]byte, info.Size())
	for chunk := range slices.Chunk(content, readChunk) {
		if _, err = io.ReadFull(f, chunk); err == nil && pace != nil {
			err = pace(len(chunk))
		}
		if err = cmp.Or(err, s.running.Err()); err != nil {
			return nil, err
		}
	}
	return content, nil
}

// tableChecker checks the content of a table, which it serves to its reader as an objstorage.Readable.
type tableChecker struct {
	*table
	content *bytes.Reader
	reader  *sstable.Reader
	lastEnd int64 // of the latest read
}

func (c *tableChecker) ReadAt(_ context.Context, p []byte, off int64) error {
	c.lastEnd = off + int64(len(p))
	_, err := c.content.ReadAt(p, off)
	return err
}

func (c *tableChecker) Size() int64 { return c.content.Size() }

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
				c.holes = append(c.holes, rows.clip(c.span))
			}
		}
		return nil
	}
	for _, h := range layout.Index {
		if err := c.checkBlock(h, checkData); err != nil {
			return err
		}
	}
	return nil
}

// visitRows reads from the start of the table and from the end of each hole, up to the next hole.
func (c *tableChecker) visitRows(visit func(row []byte)) error {
	for _, hole := range slices.Concat([]span{{}}, c.holes) {
		it, err := c.reader.NewIter(sstable.NoTransforms, nil, []byte(c.end), sstable.AssertNoBlobHandles)
		if err != nil {
			return err
		}
		for kv := it.SeekGE([]byte(max(c.start, hole.end)), 0); kv != nil; kv = it.Next() {
			visit(kv.K.UserKey)
		}
		if err := it.Close(); err != nil && len(c.holes) == 0 {
			return err
		}
	}
	return nil
}
