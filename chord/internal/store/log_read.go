package store

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
)

// ErrLogPositionLost means that the store cannot tell what changed after a position. The log has been trimmed
// past it, or the position is from another data directory or from a history that this one does not share.
var ErrLogPositionLost = errors.New("the change log does not contain this position")

// maxLogExamined is the number of entries that one ReadLog examines at most.
const maxLogExamined = 1 << 16

// LogPosition is a place between two entries of the change log. The zero value is never valid.
type LogPosition struct {
	// Log is a random identity that changes each time the store is opened. Positions with an earlier
	// identity stay valid.
	Log uint64
	// Number orders the valid positions of one store. It grows by one with each change, and jumps when the
	// identity changes.
	Number uint64
}

// LogEntry records that the store wrote a cell.
type LogEntry struct {
	// Position is the position after this entry. The position before it has the same Log and Number-1.
	Position LogPosition
	Key      string
	// Ballot is the ballot at which the cell was accepted.
	Ballot register.Ballot
	// Txn is the transaction of the cell's intent, or zero if it has none.
	Txn register.TxnID
}

// LogOptions configures ReadLog.
type LogOptions struct {
	// After is the position from which to read.
	After LogPosition
	// Match selects keys. If it is nil, all keys match, including internal ones. It must be fast and must not
	// call the store.
	Match func(key string) bool
	// Limit is the maximum number of entries to return. Zero means DefaultScanLimit.
	Limit int
	// Bytes limits the size of the keys in a page, except that the first key always fits. Zero means
	// DefaultScanBytes.
	Bytes int
}

// LogPage is a page of the change log.
type LogPage struct {
	// Entries are in the order in which they were written. A key may occur more than once.
	Entries []LogEntry
	// Next is the position from which to continue.
	Next LogPosition
	// More is false if Next was the end of the log at some instant during the call. The work of one call is
	// bounded, so it can be true for a page without entries.
	More bool
}

// LogEnd returns the position after the latest durable change.
func (s *Store) LogEnd() LogPosition {
	return LogPosition{Log: s.changes.id, Number: s.changes.current()}
}

// ReadLog returns a page of the cells that were written after a position. It omits the removal of cells. An
// entry is returned only once its cell is durable, and no later than its write is acknowledged. ReadLog
// returns ErrLogPositionLost if it cannot continue from the position, and otherwise fails in the same way as
// Scan.
func (s *Store) ReadLog(ctx context.Context, opts LogOptions) (LogPage, error) {
	if opts.Limit <= 0 {
		opts.Limit = DefaultScanLimit
	}
	if opts.Bytes <= 0 {
		opts.Bytes = DefaultScanBytes
	}
	r := logReader{opts: opts, page: LogPage{Next: opts.After}}
	if err := s.changes.read(ctx, &r); err != nil {
		return LogPage{}, fmt.Errorf("store: read the change log: %w", err)
	}
	return r.page, nil
}

func (l *changeLog) read(ctx context.Context, r *logReader) error {
	if err := l.store.acquire(); err != nil { // the tail of a failed store may lack cells that reached the disk
		return err
	}
	l.store.release()
	for !r.page.More {
		end, done, err := l.readTail(r)
		if done || err != nil {
			return err
		}
		if err := l.readRows(ctx, r, end); err != nil {
			return err
		}
	}
	return nil
}

// logReader fills a page.
type logReader struct {
	opts            LogOptions
	page            LogPage
	examined, bytes int
}

// reserve makes room for the changes up to end, if all are wanted. Growing a long page step by step would
// allocate five times its size, while the committer waits for the tail's lock.
func (r *logReader) reserve(end uint64) {
	if r.opts.Match != nil {
		return
	}
	room := min(r.opts.Limit, maxLogExamined) - len(r.page.Entries)
	r.page.Entries = slices.Grow(r.page.Entries, int(min(end-r.page.Next.Number, uint64(room))))
}

// add moves the page past the next change. If the page is full, it sets More instead and returns false.
func (r *logReader) add(c change) bool {
	wanted := !c.drop && (r.opts.Match == nil || r.opts.Match(c.key))
	n := len(r.page.Entries)
	if r.examined == maxLogExamined || wanted && n > 0 && (n == r.opts.Limit || r.bytes+len(c.key) > r.opts.Bytes) {
		r.page.More = true
		return false
	}
	r.examined++
	r.page.Next.Number++
	if wanted {
		r.bytes += len(c.key)
		r.page.Entries = append(r.page.Entries, LogEntry{Position: r.page.Next, Key: c.key, Ballot: c.ballot, Txn: c.txn})
	}
	return true
}

// readTail completes the page from memory if the tail reaches back to the reader's position. Otherwise it
// returns the number up to which the caller must read from disk before it tries again.
func (l *changeLog) readTail(r *logReader) (end uint64, done bool, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	at := &r.page.Next
	for at.Log != l.id || !l.covers(at.Number) {
		i := l.segmentOf(*at)
		switch {
		case i < 0:
			return 0, false, ErrLogPositionLost
		case at.Number < l.endOf(i):
			return l.endOf(i), false, nil
		}
		// The position is at the end of a boot. It is not at the end of the log, which the tail covers.
		*at = LogPosition{Log: l.segments[i+1].log, Number: l.segments[i+1].start}
	}
	r.reserve(l.counter)
	for at.Number < l.counter {
		if !r.add(*l.at(at.Number + 1)) {
			break
		}
	}
	return 0, true, nil
}

// segmentOf returns the index of the last segment that contains a position, or -1. The caller must hold l.mu.
func (l *changeLog) segmentOf(p LogPosition) int {
	for i, seg := range slices.Backward(l.segments) {
		if seg.log == p.Log && seg.start <= p.Number && p.Number <= l.endOf(i) {
			return i
		}
	}
	return -1
}

// endOf returns the end of a segment. The caller must hold l.mu.
func (l *changeLog) endOf(i int) uint64 {
	if i == len(l.segments)-1 {
		return l.counter
	}
	return l.segments[i].end
}

// isOnDisk reports whether the log on disk reaches back to a position.
func (l *changeLog) isOnDisk(p LogPosition) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.segmentOf(p) >= 0
}

// readRows reads from disk until the page is full or has reached end, which must be in the same segment.
func (l *changeLog) readRows(ctx context.Context, r *logReader, end uint64) error {
	r.reserve(end)
	at := &r.page.Next
	err := l.store.walkRows(ctx, nil, logKey(at.Number+1), logKey(end+1), func(it *pebble.Iterator) (bool, error) {
		row, err := readLogRow(it)
		if err != nil || row.first > at.Number+1 {
			return false, err
		}
		err = row.each(func(number uint64, c change) bool { return number <= at.Number || r.add(c) })
		return err == nil && !r.page.More && it.Next(), err
	})
	switch {
	case err != nil || r.page.More || at.Number == end:
		return err
	case !l.isOnDisk(*at):
		return ErrLogPositionLost // trimmed in the meantime
	}
	l.store.disk.fail(fmt.Errorf("%w: log entry %d is missing", ErrDamaged, at.Number+1))
	return l.store.disk.err()
}
