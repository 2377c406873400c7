package store

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/internal/base/bulk"
)

// slowCommit is the batch latency above which the store logs a warning.
const slowCommit = time.Second

// Group commit delay. A batch with at least groupCommitMinRequests requests suggests that more writes are
// about to arrive. The committer then holds the next batch open for as long as the last sync took, up to
// groupCommitMaxDelay, because fewer syncs use less CPU.
const (
	groupCommitMinRequests = 4
	groupCommitMaxDelay    = time.Millisecond
)

// bulkEighths is the part of MaxQueueBytes that bulk writes may fill. By default it holds one of the largest values
// from each owner of a key.
const bulkEighths = 5

// maxScratch is the largest encoding buffer that is reused between batches.
const maxScratch = 1 << 20

// retainBatch makes Pebble reuse the memory of a batch that holds a few 1 MiB values.
var retainBatch = pebble.WithMaxRetainedSizeBytes(4 << 20)

// request is one call to Commit, or a part of a call to CommitVote.
type request struct {
	shard  int
	writes []register.Write
	stale  [][]byte // index rows to remove; if set, writes is empty
	vote   voteWrite
	bytes  int
	done   func(upTo uint64, err error)
	// withNext is set if the next request must be in the same batch.
	withNext bool
	// measure forces a sync, which Pebble skips for an empty batch.
	measure bool
	// lazy is set if the request may wait for a batch that another one needs; see CommitVoteLazily.
	lazy bool
}

// complete calls done with the sequence number of the last write.
func (r *request) complete(err error) {
	var upTo uint64
	if n := len(r.writes); n > 0 {
		upTo = r.writes[n-1].Seq
	}
	r.done(upTo, err)
}

// commitQueue holds the work that is waiting for the committer.
type commitQueue struct {
	mu           sync.Mutex
	wake         sync.Cond // the committer waits on it
	requests     []request
	barriers     []func(error)
	bytes        int           // size of requests plus the in-flight batch
	inFlight     chan struct{} // closed when the in-flight batch is durable or has failed; nil if there is none
	lastRequests int           // number of calls whose requests were in the last batch, except lazy ones
	lastSync     time.Duration // sync latency of the last batch
	recentSync   atomic.Int64  // see RecentSyncLatency
	quickest     time.Duration // see MinSyncLatency
	since        time.Time     // when the committer took its current batch; zero if it has none
	overtaken    bool          // the last batch has overtaken other requests
	closed       bool
	late         sync.WaitGroup // callbacks for calls made after close
	linger       linger
}

func (q *commitQueue) init() {
	q.wake.L = &q.mu
	q.linger.watchers = map[*watcher]bool{}
	q.linger.timer = time.AfterFunc(time.Hour, q.hurry)
	q.linger.timer.Stop()
}

func (q *commitQueue) close() {
	q.mu.Lock()
	q.closed = true
	q.mu.Unlock()
	q.wake.Signal()
	q.late.Wait()
}

func (q *commitQueue) queuedBytes() uint64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	return uint64(q.bytes)
}

// rejectIfClosed reports whether the queue is closed. If it is, done is called with ErrClosed on a new
// goroutine. The caller must hold q.mu.
func (q *commitQueue) rejectIfClosed(done func(error)) bool {
	if !q.closed {
		return false
	}
	q.late.Go(func() {
		done(ErrClosed)
	})
	return true
}

// Commit queues a shard's writes and returns immediately. A shard's writes become durable in the order of the
// calls, and a call without writes completes after all earlier ones; see overtake.go.
// done is then called once, with the Seq of the last write. An error, which is ErrClosed or wraps
// ErrFailed, means that the writes are not known to be durable and will never be acknowledged.
//
// done runs on the committer goroutine, in the order of the shard's Commit calls, or on its own goroutine
// if the store is closed. It never runs inside Commit, so the caller may hold a lock that done acquires.
// done must not block, because it delays every shard. The caller must not modify the writes or their cell
// data until done is called.
//
// Commit accepts writes even when the store is Overloaded, because a shard cannot take them back. A mark
// below the durable mark is not written.
func (s *Store) Commit(shard int, writes []register.Write, done func(upTo uint64, err error)) {
	s.commits.add(s.newRequest(shard, writes, done))
}

func (s *Store) newRequest(shard int, writes []register.Write, done func(upTo uint64, err error)) request {
	if shard < 0 || shard >= s.Shards() {
		panic(fmt.Sprintf("store: shard %d of %d", shard, s.Shards()))
	}
	r := request{shard: shard, writes: writes, done: done}
	for i := range writes {
		w := &writes[i]
		r.bytes += 64 + len(w.Key) + w.Cell.Value.Size() + 40*len(w.Cell.Value.Lineage)
	}
	return r
}

// add queues consecutive requests.
func (q *commitQueue) add(requests ...request) {
	q.mu.Lock()
	for _, r := range requests {
		if !q.rejectIfClosed(r.complete) {
			q.linger.add(&r, len(q.requests) == 0)
			q.requests = append(q.requests, r)
			q.bytes += r.bytes
		}
	}
	due := !q.linger.active.Load()
	q.mu.Unlock()
	if due {
		q.wake.Signal()
	}
}

// Overloaded reports whether the caller should reject new work that writes so many bytes, because more than
// MaxQueueBytes are waiting for a sync. A bulk write is rejected earlier, so that large values leave room for
// renewals and other small writes.
func (s *Store) Overloaded(bytes int) bool {
	limit := s.opts.MaxQueueBytes
	if bytes >= bulk.Size {
		limit = limit / 8 * bulkEighths
	}
	s.commits.mu.Lock()
	defer s.commits.mu.Unlock()
	return s.commits.bytes > limit
}

// RecentSyncLatency returns the lower latency of the last two batches, so that one stall does not count. It
// takes no lock.
func (s *Store) RecentSyncLatency() time.Duration { return time.Duration(s.commits.recentSync.Load()) }

// MinSyncLatency returns the lowest batch latency since the previous call, or 0 if no batch was written.
func (s *Store) MinSyncLatency() (took time.Duration) {
	s.commits.mu.Lock()
	defer s.commits.mu.Unlock()
	took, s.commits.quickest = s.commits.quickest, 0
	return took
}

// MeasureSync queues a sync that changes nothing, so that an idle store has a latency to report.
func (s *Store) MeasureSync() { s.commits.add(request{measure: true, done: func(uint64, error) {}}) }

// Syncing returns how long the committer has been working on its current batch, or 0 if it is idle.
func (s *Store) Syncing() time.Duration {
	s.commits.mu.Lock()
	defer s.commits.mu.Unlock()
	if s.commits.since.IsZero() {
		return 0
	}
	return time.Since(s.commits.since)
}

// Barrier calls done once everything that Load could have returned before this call is durable or has
// failed. The rules for Commit's callback apply to done.
func (s *Store) Barrier(done func(err error)) {
	q := &s.commits
	q.mu.Lock()
	if !q.rejectIfClosed(done) {
		q.barriers = append(q.barriers, done)
	}
	q.mu.Unlock()
	q.wake.Signal()
}

// commitLoop is the committer goroutine.
func (s *Store) commitLoop() {
	defer s.wg.Done()
	var batch []request
	var barriers []func(error)
	var scratch []byte
	for {
		var ok bool
		if batch, barriers, ok = s.commits.take(batch[:0], barriers[:0], s.opts.MaxBatchBytes); !ok {
			return
		}
		for _, done := range barriers { // no batch is in flight here
			done(s.disk.err())
		}
		if len(batch) > 0 {
			scratch = s.commitBatch(batch, scratch)
		}
		written := 0
		for i := range batch {
			written += batch[i].bytes
		}
		clear(batch)
		clear(barriers)
		s.compactor.throttle(uint64(written))
		s.compactor.awaitCompactions(uint64(written))
	}
}

// take waits for work and moves it into batch and barriers. It takes up to limit bytes of requests, but
// always those of at least one call. It returns false once the queue is closed and empty.
func (q *commitQueue) take(batch []request, barriers []func(error), limit int) ([]request, []func(error), bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.since = time.Time{}
	for (len(q.requests) == 0 || q.linger.active.Load()) && len(q.barriers) == 0 && !q.closed {
		q.wake.Wait()
	}
	if len(q.requests) == 0 && len(q.barriers) == 0 {
		return nil, nil, false
	}
	q.linger.end()
	if q.lastRequests >= groupCommitMinRequests && len(q.requests) > 0 && q.bytes < limit && !q.closed {
		wait := min(q.lastSync, groupCommitMaxDelay)
		q.mu.Unlock()
		time.Sleep(wait)
		q.mu.Lock()
	}
	most := cmp.Or(q.overtake(limit), len(q.requests))
	n, calls, bytes := 0, 0, 0
	for n < most && (n == 0 || q.requests[n-1].withNext || bytes+q.requests[n].bytes <= limit) {
		bytes += q.requests[n].bytes
		if !q.requests[n].withNext && !q.requests[n].lazy {
			calls++
		}
		n++
	}
	batch = append(batch, q.requests[:n]...)
	q.requests = slices.Delete(q.requests, 0, n)
	barriers = append(barriers, q.barriers...)
	clear(q.barriers)
	q.barriers = q.barriers[:0]
	if n > 0 {
		q.lastRequests, q.inFlight, q.since = calls, make(chan struct{}), time.Now()
	}
	return batch, barriers, true
}

// finish records that the in-flight batch is durable or has failed.
func (q *commitQueue) finish(bytes int, took time.Duration) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.recentSync.Store(int64(min(q.lastSync, took)))
	q.lastSync = took
	if q.quickest == 0 || took < q.quickest {
		q.quickest = max(took, 1) // 0 means that there was no batch
	}
	q.bytes -= bytes
	close(q.inFlight)
	q.inFlight = nil
}

// inFlightDone returns a channel that is closed once everything currently visible in Pebble is synced. It
// returns nil if that is already the case.
func (q *commitQueue) inFlightDone() <-chan struct{} {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.inFlight
}

// commitBatch makes a batch durable and completes its requests. It returns the encoding buffer for reuse.
func (s *Store) commitBatch(batch []request, scratch []byte) []byte {
	start := time.Now()
	s.changes.writing.Lock()
	scratch, err := s.writeBatch(batch, scratch[:0])
	took := time.Since(start)
	bytes, writes := 0, 0
	for i := range batch {
		bytes += batch[i].bytes
		writes += len(batch[i].writes)
	}
	if err == nil {
		s.marks.publish()
		scratch = s.cache.update(batch, scratch)
		s.changes.add(batch, func(*register.Write) bool { return true })
		s.expiring.add(batch, isExpiring)
	}
	s.changes.writing.Unlock()
	s.commits.finish(bytes, took)
	s.metrics.add(batchStats{took, writes, bytes})
	for i := range batch {
		batch[i].complete(err)
	}
	if took > slowCommit && err == nil {
		s.log.Warn("slow disk sync", "took", took, "bytes", bytes)
	}
	if cap(scratch) > maxScratch {
		return nil
	}
	return scratch
}

// writeBatch writes the requests as one Pebble batch and waits for the sync.
func (s *Store) writeBatch(batch []request, scratch []byte) ([]byte, error) {
	if err := s.disk.err(); err != nil {
		return scratch, err
	}
	b := s.db.NewBatch(retainBatch)
	cells := 0
	for i := range batch {
		if err := s.prune(b, batch[i].stale); err != nil {
			s.disk.fail(fmt.Errorf("remove stale index rows: %w", err))
		}
		if batch[i].measure {
			if err := b.Delete(append(markKey(0), 0), nil); err != nil { // no row has this key
				s.disk.fail(fmt.Errorf("measure a sync: %w", err))
			}
		}
		if err := batch[i].vote.addTo(b); err != nil {
			s.disk.fail(fmt.Errorf("write a vote: %w", err))
		}
	}
	for i := range batch {
		for j := range batch[i].writes {
			w := &batch[i].writes[j]
			var err error
			if w.Mark != nil {
				if mark, ok := s.marks.raise(batch[i].shard, *w.Mark); ok {
					err = b.Set(markKey(batch[i].shard), encodeMark(mark), nil)
				}
			} else if scratch = appendCellKey(scratch[:0], w.Key); w.Drop {
				if err = b.Delete(scratch, nil); err == nil {
					err = errors.Join(s.fenced.update(b, w.Key, nil), s.compactor.recordGarbage(w.Key, 0))
				}
			} else {
				cells++
				before := b.Len()
				if scratch, err = setCell(b, scratch, w.Cell); err == nil {
					err = errors.Join(s.compactor.recordGarbage(w.Key, b.Len()-before), addIndexRows(b, w.Key, &w.Cell.Value), s.fenced.update(b, w.Key, &w.Cell))
				}
			}
			if err == nil {
				scratch, err = s.heads.write(b, scratch, w)
			}
			if err != nil {
				s.disk.fail(s.cellError("write", w.Key, err))
			}
		}
	}
	scratch, err := s.changes.addRow(b, batch, scratch)
	if err != nil {
		s.disk.fail(fmt.Errorf("write the change log: %w", err))
	}
	s.unflushed.Add(uint64(cells))
	counts := slices.ContainsFunc(batch, func(r request) bool { return r.bytes > 0 })
	if err = s.applyCounting(b, counts); err == nil {
		s.fenced.publish()
		s.compactor.garbage.publish()
	}
	return scratch, err
}

// setCell adds a cell to b under the key in scratch, and returns scratch. The data comes last in a cell's
// encoding, which lets setCell copy it only once.
func setCell(b *pebble.Batch, scratch []byte, c register.Cell) ([]byte, error) {
	key, data := len(scratch), c.Value.Data
	c.Value.Data = nil
	scratch = register.AppendCell(scratch, &c)
	row := b.SetDeferred(key, len(scratch)-key+len(data))
	copy(row.Key, scratch)
	copy(row.Value[copy(row.Value, scratch[key:]):], data)
	return scratch, row.Finish()
}
