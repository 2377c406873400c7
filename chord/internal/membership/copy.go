package membership

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/chord/internal/barrier"
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/transfer"
	"github.com/chord-plugin/chord-plugin/chord/internal/repair"
	"github.com/chord-plugin/chord-plugin/chord/internal/store"
	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/internal/base/chanlock"
	"github.com/chord-plugin/chord-plugin/internal/base/diskspace"
)

// keyCopier copies, during a joint configuration, the keys that this member owns on the New side. It is the
// environment in which transfer.Copy runs.
type keyCopier struct {
	reconfigurer *Reconfigurer
	st           *core.RingState
	pacer        *pacer
	started      time.Time
	limit        diskspace.Level // the level of the disk at which the copy pauses
	ctx          context.Context
	cancel       context.CancelFunc
	done         atomic.Bool
	keys         atomic.Uint64
	bytes        atomic.Uint64
	work         atomic.Uint64 // ranges plus bytes copied; see ProgressReply.Work
	pacing       atomic.Int32  // how many lanes pause after they have stored cells
	checkpointed time.Time     // when the progress was last saved in the store
	unpaced      atomic.Int64  // bytes scanned or fetched but not yet charged to the pacer
	idle         atomic.Bool   // neither this member nor its sources are serving requests
	cellBytes    atomic.Int64  // mean size of the cells in the last reply; 0 before the first

	pacerMu     chanlock.Mutex // guards pacer
	largeCellMu chanlock.Mutex // held by the lane that is fetching a large cell

	mu       sync.Mutex
	fraction float64            // fraction done
	blocked  string             // why the copy is blocked
	busy     map[ring.Node]bool // the members that were serving requests at their last reply
}

// checkpointInterval is how often the copy's progress is saved in the store.
const checkpointInterval = 2 * time.Second

var (
	errDiskFull       = errors.New("its disk is nearly full")
	errCheckingTables = errors.New("it is checking its tables for damage")
)

// startKeyCopier starts copying for the joint configuration of st.
func startKeyCopier(r *Reconfigurer, st *core.RingState) *keyCopier {
	s := &keyCopier{reconfigurer: r, st: st, started: time.Now(), checkpointed: time.Now(), pacer: newPacer(&r.syncRate), busy: map[ring.Node]bool{}}
	// A change must not fill a disk. But a ring that is already full can only get more room through changes, and nobody can
	// delete keys during a forced removal.
	s.limit = diskspace.Full
	if r.core.DiskFull() || st.Placement.Configuration().Forced {
		s.limit = diskspace.Critical
	}
	s.ctx, s.cancel = context.WithCancel(r.core.Context())
	r.core.Go(s.run)
	return s
}

// run copies until this member has all its keys or the configuration ends.
func (s *keyCopier) run() {
	conf := s.st.Placement.Configuration()
	if conf.New.Has(s.reconfigurer.core.ID) {
		if conf.Forced {
			s.Blocked(errCheckingTables)
			if s.reconfigurer.repair.DropDamage(s.ctx, conf) != nil {
				return
			}
			s.Blocked(nil)
		}
		// The copy counts this member among its sources.
		if barrier.Holds(barrier.CopierVotes) && s.reconfigurer.replica.AwaitVotes(s.ctx, conf.Epoch, "") != nil ||
			transfer.Copy(s, s.st.Placement, s.reconfigurer.core.ID.Node(), s.loadCheckpoint()) != nil {
			return // the epoch has ended or the node is stopping
		}
	}
	s.done.Store(true)
	s.Blocked(nil)
	s.reconfigurer.core.Log.Info("finished copying keys for the ring change", "epoch", conf.Epoch, "keys", s.keys.Load(), "bytes", s.bytes.Load(), "took", time.Since(s.started).Round(time.Millisecond))
	s.reconfigurer.wake()
}

// loadCheckpoint returns the progress that was saved in this epoch before a restart, if any.
func (s *keyCopier) loadCheckpoint() transfer.Progress {
	saved, err := s.reconfigurer.core.Store.CopyProgress()
	if err != nil {
		s.reconfigurer.core.Log.Warn("could not read the saved copy progress; starting over", "error", err)
	}
	if err != nil || saved.Epoch != s.epoch() {
		return transfer.Progress{}
	}
	return transfer.Progress{After: saved.After, Bound: saved.Bound, Part: saved.Part}
}

func (s *keyCopier) epoch() uint64 { return s.st.Placement.Configuration().Epoch }

// requestPage requests a page of a member's keys, and records whether that member is busy.
func (s *keyCopier) requestPage(member ring.Node, timeout time.Duration, req *repair.PageRequest) (reply *repair.PageReply, err error) {
	defer func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		if delete(s.busy, member); err == nil && !reply.Alone {
			s.busy[member] = true
		}
	}()
	if !s.reconfigurer.core.Peers.Usable(member) {
		return nil, errors.New("member is unreachable")
	}
	ctx, cancel := context.WithTimeout(s.ctx, timeout)
	defer cancel()
	req.Epoch, req.For, req.Which, req.Packed = s.epoch(), s.reconfigurer.core.ID.Bytes(), repair.SelectNew, true
	reply = &repair.PageReply{}
	if err := s.reconfigurer.core.Mesh.Call(ctx, member, core.CallPage, req, reply); err != nil {
		return nil, err
	}
	if err := reply.Unpack(); err != nil {
		return nil, err
	}
	if !barrier.Holds(barrier.CopyFences) {
		return reply, nil
	}
	return reply, s.reconfigurer.fencing.MergeTable(reply.Fences)
}

// Handshake returns a member's promise bound and its approximate number of keys. It requests only the ring's own
// key, because a final page carries the bound. A member whose promises are too far in the future, because
// its clock was wrong, counts as unavailable.
func (s *keyCopier) Handshake(member ring.Node) (bound, keys uint64, err error) {
	page, err := s.requestPage(member, core.PageTimeout, &repair.PageRequest{Keys: []string{core.RingKey}})
	if err != nil {
		return 0, 0, err
	}
	if ahead := register.TimeOf(page.Bound).Sub(s.reconfigurer.core.Clock.Now()); ahead > s.reconfigurer.core.MaxClockDrift {
		return 0, 0, fmt.Errorf("it has promised ballots too far ahead (%s) because its clock was wrong; stop it until that time, or let the others continue without it",
			register.TimeOf(page.Bound).UTC().Format(time.DateTime))
	}
	return page.Bound, page.Total, nil
}

// roundTrip returns the round-trip time that each range takes, because it waits for all live sources.
func (s *keyCopier) roundTrip() time.Duration { return s.reconfigurer.core.Peers.RoundTrips().Farthest }

// batch returns the size of the next requests.
func (s *keyCopier) batch() batch {
	return batchFor(s.idle.Load() || s.hurries(), s.roundTrip(), s.reconfigurer.syncRate.Load(), s.cellBytes.Load())
}

func (s *keyCopier) Page(member ring.Node, after string, timeout time.Duration) (transfer.Page, error) {
	limit := s.batch().pageKeys
	s.unpaced.Add(int64(limit * core.KeyCost))
	reply, err := s.requestPage(member, timeout, &repair.PageRequest{After: after, Limit: limit})
	if err != nil {
		return transfer.Page{}, err
	}
	page := transfer.Page{Next: reply.Next, More: reply.More, Scanned: reply.Scanned, Notes: make([]transfer.Note, len(reply.Copies))}
	for i := range reply.Copies {
		page.Notes[i] = transfer.Note{Key: reply.Copies[i].Key, Accepted: reply.Copies[i].Accepted()}
	}
	return page, nil
}

func (s *keyCopier) Cells(member ring.Node, keys []string) ([]*register.Cell, error) {
	b := s.batch()
	got, err := s.reconfigurer.repair.FetchCells(s.ctx, s.epoch(), member, keys[:min(len(keys), b.cells)], b.lanes > 1)
	if errors.Is(err, repair.ErrLargeCell) {
		s.largeCellMu.Lock()
		got, err = s.reconfigurer.repair.FetchCells(s.ctx, s.epoch(), member, keys[:1], false)
		s.largeCellMu.Unlock()
	}
	if err == nil && barrier.Holds(barrier.CopyFences) {
		err = s.reconfigurer.fencing.MergeTable(got.Fences)
	}
	if err != nil {
		return nil, err
	}
	cells := make([]*register.Cell, len(got.Cells))
	size := 0
	for i, b := range got.Cells {
		if len(b) == 0 {
			continue
		}
		cell, err := register.DecodeCell(b)
		if err != nil {
			return nil, fmt.Errorf("decoding a cell: %w", err)
		}
		cells[i] = &cell
		size += len(b)
	}
	s.unpaced.Add(int64(size))
	s.cellBytes.Store(int64(size / len(cells)))
	return cells, nil
}

func (s *keyCopier) Accepted(keys []string) ([]register.Ballot, error) {
	for _, key := range keys {
		s.unpaced.Add(int64(len(key)))
	}
	accepted := make([]register.Ballot, len(keys))
	err := s.reconfigurer.core.Store.Pick(s.ctx, keys, func(i int, row *store.Row) error {
		if accepted[i] = row.Accepted; !row.Tagged {
			return nil
		}
		cell, err := row.Cell()
		accepted[i] = s.reconfigurer.fencing.Vouched(&cell).Accepted
		return err
	})
	return accepted, err
}

func (s *keyCopier) Settle() error { return s.reconfigurer.fencing.SettleDead(s.ctx) }

func (s *keyCopier) Store(cells []transfer.Offer) error {
	if err := s.awaitRoom(cells); err != nil {
		return err
	}
	bytes := 0
	for i := range cells {
		bytes += len(cells[i].Key) + cells[i].Cell.Value.Size()
	}
	outcomes, err := s.reconfigurer.repair.AdoptCells(s.ctx, s.st, cells)
	if err != nil {
		return err
	}
	for _, o := range outcomes {
		if o != register.Done {
			return fmt.Errorf("adopting a key: %v", o) // status shows this to callers who may not read the key
		}
	}
	s.keys.Add(uint64(len(cells)))
	s.bytes.Add(uint64(bytes))
	s.work.Add(uint64(bytes))
	s.pacing.Add(1)
	defer s.pacing.Add(-1)
	return s.throttle()
}

// Promise makes every shard promise all ballots below bound.
func (s *keyCopier) Promise(bound uint64) error {
	if !barrier.Holds(barrier.CopyPromise) {
		return nil
	}
	return s.reconfigurer.repair.RaiseFloors(s.ctx, bound)
}

func (s *keyCopier) Flush() error {
	if !barrier.Holds(barrier.CopyFlush) {
		return nil
	}
	return s.reconfigurer.core.Flush(s.ctx)
}

// Checkpoint records the progress and periodically saves it in the store.
func (s *keyCopier) Checkpoint(p transfer.Progress) {
	s.work.Add(1)
	s.mu.Lock()
	s.fraction, s.blocked = p.Part, ""
	s.mu.Unlock()
	if time.Since(s.checkpointed) < checkpointInterval {
		return
	}
	if err := s.reconfigurer.core.Store.SaveCopyProgress(store.CopyProgress{Epoch: s.epoch(), After: p.After, Bound: p.Bound, Part: p.Part}); err != nil {
		s.reconfigurer.core.Log.Warn("could not save the copy progress", "error", err)
	}
	s.checkpointed = time.Now()
}

func (s *keyCopier) Blocked(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.blocked = ""
	if err != nil {
		s.blocked = err.Error()
	}
}

func (s *keyCopier) Lanes() int { return s.batch().lanes }

func (s *keyCopier) Each(n int, do func(i int)) {
	var wg sync.WaitGroup
	for i := range n {
		wg.Go(func() { do(i) })
	}
	wg.Wait()
	s.mu.Lock()
	s.idle.Store(len(s.busy) == 0 && s.reconfigurer.core.Activity.Idle())
	s.mu.Unlock()
	_ = s.throttle() // if the context has ended, the next request fails too
}

// throttle pauses after a unit of work so that requests get their share of the machine.
func (s *keyCopier) throttle() error {
	s.pacerMu.Lock()
	defer s.pacerMu.Unlock()
	idle := s.idle.Load() && s.reconfigurer.core.Activity.Idle()
	return s.pacer.spend(s.ctx, int(s.unpaced.Swap(0)), idle || s.hurries() || s.chasesWriters(), s.roundTrip())
}

// hurries reports whether the ring has a floor. Its orchestrator then waits for the change, or kills a member that does.
func (s *keyCopier) hurries() bool { return s.reconfigurer.opts.Floor > 0 }

// chasesWriters reports whether the copy has already scanned as many keys as its sources had at the start. Writers
// then add keys ahead of it, such as the statuses of transactions, and it might never pass them if it slept.
func (s *keyCopier) chasesWriters() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.fraction >= 1
}

// awaitRoom blocks while the cells need space that the disk cannot spare.
func (s *keyCopier) awaitRoom(cells []transfer.Offer) error {
	c := s.reconfigurer.core
	grows := func(o transfer.Offer) bool { return s.reconfigurer.replica.Grows(o.Key, o.Cell.Value.Size()) }
	for c.DiskFull() {
		c.UpdateDiskSpace()
		if c.DiskSpace().Level() < s.limit || !slices.ContainsFunc(cells, grows) {
			break
		}
		s.Blocked(errDiskFull)
		if err := core.Sleep(s.ctx, core.DiskInterval); err != nil {
			return err
		}
	}
	return nil
}

func (s *keyCopier) Sleep(d time.Duration) error { return core.Sleep(s.ctx, d) }

// reportWork returns the value of ProgressReply.Work. A pause for stored cells counts, because it can last for minutes
// with large values and a low rate.
func (s *keyCopier) reportWork() uint64 {
	if s.pacing.Load() > 0 {
		return s.work.Add(1)
	}
	return s.work.Load()
}

// progress returns the copy's progress and, if it is blocked, the reason.
func (s *keyCopier) progress() (p ringadmin.SyncProgress, held string) {
	took := time.Since(s.started).Seconds()
	p = ringadmin.SyncProgress{Keys: s.keys.Load(), Bytes: s.bytes.Load(), SecondsLeft: -1}
	if took > 0 {
		p.Rate = float64(p.Bytes) / took
	}
	if s.done.Load() {
		p.Done, p.SecondsLeft = 1, 0
		return p, ""
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	p.Done = s.fraction
	if p.Done > 0 {
		p.SecondsLeft = took * (1 - p.Done) / p.Done
	}
	return p, s.blocked
}
