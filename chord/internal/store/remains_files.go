package store

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"math"
	"os"
	"slices"
	"strings"
	"syscall"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/batchrepr"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// remainingFiles holds the tables and logs of a database. Pebble stops at the first damage, so it is asked
// only which files are in use.
type remainingFiles struct {
	store *Store
	// unlisted holds the tables that the manifest does not name. With guessing set, they are in tables too.
	tables, unlisted []remainingTable
	guessing         bool
	fault            error

	logged            []rowWrite    // the newest version of each row in the logs, sorted
	firstSeq, nextSeq pebble.SeqNum // of the logs
	hasLog, logGap    bool
}

type remainingTable struct {
	table
	// An ingested table has its sequence number only in the manifest.
	minSeq, maxSeq pebble.SeqNum
}

// manifestOnlyFS lets a read-only Pebble create no lock file, and shows it empty logs.
type manifestOnlyFS struct{ vfs.FS }

func (manifestOnlyFS) Lock(string) (io.Closer, error) { return io.NopCloser(nil), nil }

func (f manifestOnlyFS) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	if strings.HasSuffix(name, logSuffix) {
		return vfs.NewMemFile(nil), nil
	}
	return f.FS.Open(name, opts...)
}

// readManifest lists the tables in use, and returns the number of the first log in use.
func (f *remainingFiles) readManifest() (firstLog uint64, err error) {
	logs := &logRecorder{FS: manifestOnlyFS{vfs.Default}, first: math.MaxUint64}
	opts := f.store.pebbleOptions(nil, true)
	opts.FS, opts.ReadOnly, opts.DisableConsistencyCheck, opts.EventListener = logs, true, true, nil
	db, err := pebble.Open(f.store.dir.join(databaseName), opts)
	if err != nil {
		return 0, err
	}
	levels, err := db.SSTables()
	for _, info := range slices.Concat(levels...) {
		f.tables = append(f.tables, remainingTable{tableFromInfo(info), info.SmallestSeqNum, info.LargestSeqNum})
	}
	return logs.first, errors.Join(err, db.Close())
}

// find checks all tables and reads the logs.
func (f *remainingFiles) find() error {
	names, err := vfs.Default.List(f.store.dir.join(databaseName))
	if err != nil {
		return err
	}
	firstLog, err := f.readManifest()
	if errors.Is(err, fs.ErrPermission) {
		return err
	} else if err != nil {
		f.fault = fmt.Errorf("a table is missing, or the manifest is damaged: %w", err)
	} else if err := f.store.checkWAL(); err != nil {
		f.fault = fmt.Errorf("its log is damaged: %w", err)
	}
	listed := map[string]bool{}
	for i := range f.tables {
		listed[f.tables[i].file] = true
		if err := f.check(&f.tables[i].table); err != nil {
			return err
		}
	}
	slices.SortFunc(names, func(a, b string) int { return cmp.Or(len(a)-len(b), strings.Compare(a, b)) })
	logged := map[string]rowWrite{}
	for _, name := range names {
		var err error
		if n, ok := fileNumber(name, logSuffix); ok && n >= firstLog {
			err = f.readLog(name, uint32(n), logged)
		} else if _, ok := fileNumber(name, tableSuffix); ok && !listed[name] {
			err = f.addUnlisted(name)
		}
		if err != nil {
			return err
		}
	}
	f.logged = slices.SortedFunc(maps.Values(logged), func(a, b rowWrite) int { return strings.Compare(a.key, b.key) })
	return nil
}

// distrustManifest adds the tables that the manifest does not name. Those may also hold deleted rows.
func (f *remainingFiles) distrustManifest() {
	f.tables, f.guessing = append(f.tables, f.unlisted...), true
}

// checkSequence looks for lost writes in a database whose batches have no numbers.
func (f *remainingFiles) checkSequence() error {
	var flushed pebble.SeqNum
	for _, t := range f.tables {
		flushed = max(flushed, t.maxSeq)
	}
	forgotten := func(t remainingTable) bool { return t.maxSeq > flushed && (f.firstSeq == 0 || t.maxSeq < f.firstSeq) }
	if f.logGap || slices.ContainsFunc(f.unlisted, forgotten) {
		return errLostWrites
	}
	return nil
}

// read returns the content of a file, with zeros for what the disk cannot read. A missing file is empty.
func (f *remainingFiles) read(name string) ([]byte, error) {
	file, err := os.Open(f.store.tablePath(name))
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.EIO) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	defer file.Close()
	info, err := file.Stat()
	if err != nil {
		return nil, err
	}
	content := make([]byte, info.Size())
	for at := 0; at < len(content); at += logBlock {
		if _, err := file.ReadAt(content[at:min(at+logBlock, len(content))], int64(at)); err != nil && !errors.Is(err, syscall.EIO) {
			return nil, err
		}
	}
	return content, f.store.running.Err()
}

// check finds the holes of a table.
func (f *remainingFiles) check(t *table) error {
	content, err := f.read(t.file)
	if err != nil {
		return err
	}
	return f.store.examineContent(t, content)
}

// addUnlisted reads a table to find its bounds.
func (f *remainingFiles) addUnlisted(name string) error {
	t := remainingTable{table: table{span: span{"", "\xff"}, file: name}}
	if err := f.check(&t.table); err != nil {
		return err
	}
	var bounds span
	err := f.readTable(t, t.span, func(row rowWrite) bool {
		bounds, t.maxSeq = span{cmp.Or(bounds.start, row.key), row.key + "\x00"}, max(t.maxSeq, row.seq)
		return true
	})
	t.span = bounds
	f.unlisted = append(f.unlisted, t)
	return err
}

// readLog adds every intact batch of a log to rows, including those that follow damage.
func (f *remainingFiles) readLog(name string, number uint32, rows map[string]rowWrite) error {
	const whole, first, last = firstSyncChunk, lastOpeningChunk, lastSyncChunk
	content, err := f.read(name)
	f.hasLog = true
	var batch []byte // nil unless all of its chunks so far are intact
	for block := range slices.Chunk(content, logBlock) {
		for len(block) >= chunkHeader {
			length, _, ok := parseChunk(block, number)
			if !ok {
				block, batch = block[1:], nil
				continue
			}
			kind := block[6]
			if kind == whole || kind == first {
				batch = []byte{}
			}
			if batch != nil {
				batch = append(batch, block[chunkHeader:][:length]...)
			}
			if block = block[chunkHeader+length:]; kind == whole || kind == last {
				f.addBatch(batch, rows)
				batch = nil
			}
		}
	}
	return err
}

func (f *remainingFiles) addBatch(batch []byte, rows map[string]rowWrite) {
	h, ok := batchrepr.ReadHeader(batch)
	if !ok || h.Count == 0 {
		return
	}
	f.logGap = f.logGap || f.nextSeq != 0 && f.nextSeq != h.SeqNum
	f.firstSeq, f.nextSeq = cmp.Or(f.firstSeq, h.SeqNum), h.SeqNum+pebble.SeqNum(h.Count)
	for r, seq := batchrepr.Read(batch), h.SeqNum; seq < f.nextSeq; seq++ {
		switch kind, key, value, ok, _ := r.Next(); {
		case !ok, kind == pebble.InternalKeyKindIngestSST, kind == pebble.InternalKeyKindExcise:
			f.fault = cmp.Or(f.fault, errors.New("its log holds an invalid batch or an unfinished repair"))
			return
		case kind != pebble.InternalKeyKindRangeDelete && !isLogKey(key): // only indexes and the change log delete ranges
			row := rowWrite{string(key), bytes.Clone(value), seq, isSet(kind)}
			rows[row.key] = row
		}
	}
}

func isSet(kind pebble.InternalKeyKind) bool {
	return kind == sstable.InternalKeyKindSet || kind == sstable.InternalKeyKindSetWithDelete
}
