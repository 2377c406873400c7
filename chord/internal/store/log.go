package store

import (
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"

	"github.com/chord-plugin/chord-plugin/chord/internal/barrier"
)

// The change log numbers every cell that the store writes or removes. Each batch has one row in it, so an
// entry survives a crash if and only if its cell does.
//
// A number alone does not identify an entry: a directory that is restored from a copy uses the same numbers
// again for other changes. Each boot therefore draws a random identity for its part of the log, and the
// store remembers the range of numbers that each identity covers.

const (
	// logBytes is the size of the log before compression, on a large disk.
	logBytes = 64 << 20
	// memoryLogBytes is the size of the log of a store in memory.
	memoryLogBytes = 4 << 20
	// segmentsPerLog sets the size of a segment as a fraction of the log.
	segmentsPerLog = 8
	// maxSegments bounds the number of segments, and with it the number of restarts that a position survives.
	maxSegments = 1024
)

// segment is a consecutive part of the log, and the unit in which the log is trimmed. Each boot begins a new
// one. It holds the entries start+1 to end, so the positions start to end are valid.
type segment struct {
	log        uint64 // the identity of the boot that wrote it
	start, end uint64
	bytes      uint64 // size of its rows
}

// changeLog is the state of the change log.
type changeLog struct {
	recentChanges // the tail; its mutex also guards segments

	store *Store
	id    uint64 // the identity of this boot
	// segments lists the log on disk, oldest first. The last segment is open:
	// its end is the counter, and its size is openBytes. The slice is replaced, never modified.
	segments []segment
	// trimmed is the highest number that was trimmed.
	trimmed atomic.Uint64

	// writing is held from the moment a batch is numbered until the tail includes it. Its holder may read
	// counter and segments without mu. Acquire it before Store.applying.
	writing   sync.Mutex
	openBytes uint64
}

// load reads the segments, and adds the segment of this boot to b, the batch that increments the boot
// count.
func (l *changeLog) load(b *pebble.Batch) error {
	l.init(l.store.identity.Boot)
	for l.id == 0 {
		var id [8]byte
		rand.Read(id[:]) // never fails
		l.id = binary.BigEndian.Uint64(id[:])
	}
	closed, err := l.loadSegments()
	if pebble.IsCorruptionError(err) { // the log starts over
		closed, err = nil, l.trim(b, l.counter)
	}
	if err != nil {
		return fmt.Errorf("read the change log: %w", err)
	}
	if n := len(closed); n > 0 && closed[n-1].start>>bootBits != l.store.identity.Boot-1 {
		// A build that does not maintain the log has run since, so the log has a gap.
		if err := l.trim(b, closed[n-1].end); err != nil {
			return err
		}
		closed = nil
	}
	return l.openSegment(b, closed)
}

// loadSegments returns the segments that the previous boot left. It takes the end and the size of the open
// segment from the log's last row.
func (l *changeLog) loadSegments() (segments []segment, err error) {
	err = l.store.forEachRow(tableSegments, nil, func(_, value []byte) (err error) {
		segments, err = decodeSegments(value)
		return err
	})
	if err != nil || len(segments) == 0 {
		return nil, err
	}
	open := &segments[len(segments)-1]
	it, err := l.store.db.NewIter(&pebble.IterOptions{LowerBound: logKey(open.start + 1), UpperBound: []byte{tableLog + 1}})
	if err != nil {
		return nil, err
	}
	if it.Last() {
		var row logRow
		if row, err = readLogRow(it); err == nil {
			open.end, open.bytes = row.last, row.segmentBytes
		}
	}
	return segments, errors.Join(err, it.Close())
}

// openSegment adds a new segment after the closed ones to b, and trims the log to leave room for it. Readers
// learn of both at once, so that they never mistake a trimmed row for a missing one.
func (l *changeLog) openSegment(b *pebble.Batch, closed []segment) error {
	total := l.store.opts.logBytes / segmentsPerLog
	for _, seg := range closed {
		total += seg.bytes
	}
	drop, freed := 0, uint64(0)
	for ; drop < len(closed) && (total-freed > l.store.opts.logBytes || len(closed)-drop >= maxSegments); drop++ {
		freed += closed[drop].bytes
	}
	if freed > 0 {
		if err := l.trim(b, closed[drop-1].end); err != nil {
			return err
		}
		if l.store.Space().low() { // otherwise Pebble frees the space soon enough
			l.store.compactor.garbage.add(logKey(closed[drop-1].end), freed)
		}
	}
	segments := slices.Concat(closed[drop:], []segment{{log: l.id, start: l.counter, end: l.counter}})
	l.mu.Lock()
	l.segments, l.openBytes = segments, 0
	l.mu.Unlock()
	return b.Set(segmentsKey, encodeSegments(segments), nil)
}

// trim adds the removal of all entries up to and including last to b.
func (l *changeLog) trim(b *pebble.Batch, last uint64) error {
	l.trimmed.Store(last)
	return b.DeleteRange([]byte{tableLog}, logKey(last+1), nil)
}

// addRow adds the log's row for a batch to b. It encodes the row in scratch, which it returns. The caller
// must hold l.writing.
func (l *changeLog) addRow(b *pebble.Batch, batch []request, scratch []byte) ([]byte, error) {
	scratch = append(scratch[:0], make([]byte, logHeaderBytes)...)
	count := uint32(0)
	for i := range batch {
		for j := range batch[i].writes {
			if w := &batch[i].writes[j]; w.Mark == nil {
				scratch = appendChange(scratch, changeOf(w))
				count++
			}
		}
	}
	if count == 0 || !barrier.Holds(barrier.Log) {
		return scratch, nil
	}
	size := uint64(logKeyBytes + len(scratch))
	if l.openBytes > 0 && l.openBytes+size > l.store.opts.logBytes/segmentsPerLog {
		closed := slices.Clone(l.segments)
		last := &closed[len(closed)-1]
		last.end, last.bytes = l.counter, l.openBytes
		if err := l.openSegment(b, closed); err != nil {
			return scratch, err
		}
	}
	l.openBytes += size
	putLogHeader(scratch, count, l.openBytes)
	return scratch, b.Set(logKey(l.counter+uint64(count)), scratch, nil)
}

// tableSpan makes Pebble end a table where the trimmed part of the log ends, and where the log itself ends.
// A table that held both the deletion at the start of the log and the rows at its end, or both those and
// cells, would overlap everything in between, and compacting it would rewrite all of that.
func (l *changeLog) tableSpan(start []byte) (policy pebble.SpanPolicy, end []byte, err error) {
	if !isLogKey(start) {
		return policy, nil, nil
	}
	if end = logKey(l.trimmed.Load() + 1); string(start) >= string(end) {
		end = []byte{tableLog + 1}
	}
	return policy, end, nil
}
