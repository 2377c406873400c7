package fencing

import (
	"context"
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/barrier"
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/fence"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
)

const (
	// maxCompleting is how many fences of other nodes this node completes at a time. completeIdleTimeout is
	// how long it keeps trying one that makes no progress. It must outlast the longest wait of fence.Complete.
	maxCompleting       = 8
	completeIdleTimeout = 30 * time.Second
	// refusalLogRate limits the log lines about rejected writes, per second.
	refusalLogRate = 1
)

// Entries returns all entries, including the one for the latest drop.
func (f *Fencer) Entries() []register.FenceEntry {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.known.Entries()
}

// LockCount returns how many locks have a fence.
func (f *Fencer) LockCount() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.known.Locks()
}

// hadCapacityFor reports whether the table holds an entry for a lock, or would have had capacity for one.
func (f *Fencer) hadCapacityFor(lock string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	_, ok := f.known[lock]
	return ok || f.known.Locks() < register.MaxFences
}

// LatestDrop returns the latest drop that this node knows of.
func (f *Fencer) LatestDrop() register.FenceDrop {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.known.Drop()
}

func (f *Fencer) addEntries(entries []register.FenceEntry) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for i := range entries {
		f.known.Learn(&entries[i])
	}
}

// Vouched returns the state of a cell that this member can vouch for; see register.Fences.Vouched.
func (f *Fencer) Vouched(c *register.Cell) *register.Cell {
	if len(c.Value.Tags) == 0 {
		return c
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	held := f.known.Vouched(f.core.ID.Node(), c)
	if held != c {
		f.sawDead.Store(true)
	}
	return held
}

// SawDead reports whether Vouched has found a write that this member considers dead.
func (f *Fencer) SawDead() bool { return f.sawDead.Load() }

// TakeSawDead is like SawDead, but also clears the flag.
func (f *Fencer) TakeSawDead() bool { return f.sawDead.Swap(false) }

// missedSeal reports whether a fence was sealed without this member.
func (f *Fencer) missedSeal() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.known.Missed(f.core.ID.Node())
}

// isDead reports whether this member considers a value to be a dead write.
func (f *Fencer) isDead(v *register.Value) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.known.Dead(f.core.ID.Node(), v)
}

// InForce returns the newest known token of a lock, or 0 if there is none.
func (f *Fencer) InForce(lock string) uint64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	e := f.known[lock]
	return e.InForce()
}

// Outdated reports whether a newer fence is known. The zero fence is never outdated.
func (f *Fencer) Outdated(of backend.Fence) bool { return of.Token < f.InForce(of.Key) }

// Learn passes entries to all shards. If it returns nil on a member, the entries are durable, including
// those that the member already knew. Nodes that send a fence rely on that.
func (f *Fencer) Learn(entries []register.FenceEntry) error {
	f.addEntries(entries)
	for _, d := range f.replica.Drivers() {
		d.ApplyAndWait(func(shard *register.Shard, now register.Now) { shard.Fence(now, entries) })
	}
	if f.core.Store == nil || !barrier.Holds(barrier.TableDurable) {
		return nil
	}
	return f.core.Store.SaveFences(entries)
}

// OnReady records the fences that a shard has learned or found unsealed, and the writes that it has
// rejected. It must not block.
func (f *Fencer) OnReady(ready register.Ready) {
	for i := range ready.Refused {
		f.RecordRefusal("accepts_refused", &ready.Refused[i])
	}
	for i := range ready.Fenced {
		f.RecordRefusal("refused", &ready.Fenced[i])
	}
	if len(ready.Learned) == 0 && len(ready.Unsealed) == 0 {
		return
	}
	f.mu.Lock()
	for i := range ready.Learned {
		f.known.Learn(&ready.Learned[i])
		f.learned.Learn(&ready.Learned[i])
	}
	for _, lock := range ready.Unsealed {
		if _, there := f.unsealed[lock]; !there && len(f.unsealed) < register.MaxFences {
			f.unsealed[lock] = false
		}
	}
	f.mu.Unlock()
	f.wake()
}

func (f *Fencer) wake() {
	select {
	case f.work <- struct{}{}:
	default:
	}
}

// RecordRefusal counts a rejected write or Accept message, and logs the writer.
func (f *Fencer) RecordRefusal(counter string, r *register.Refusal) {
	if m := f.core.Metrics; m != nil {
		m.IncrCounter([]string{"fence", counter}, 1) // keys go to the log, not into metrics
	}
	if f.refusalLog.Allow() {
		f.core.Log.Warn("refused the write of a former holder of a lock", "lock", r.Fence.Key, "token", r.Fence.Token, "in_force", r.InForce, "key", strings.TrimPrefix(r.Key, core.InternalPrefix), "from", f.core.NameOf(r.From))
	}
}

// Table is the encoded table of fences that accompanies copied cells.
type Table [][]byte

// EncodeTable encodes the table of fences. Call it after reading the cells that it accompanies, so that it
// includes every fence against which their tags were checked.
func (f *Fencer) EncodeTable() (all Table) {
	for _, e := range f.Entries() {
		all = append(all, register.AppendFenceEntry(nil, &e))
	}
	return all
}

// MergeTable learns the table that accompanied some cells. Call it before storing them, so that the
// receiver of a cell knows every fence that the sender knew.
func (f *Fencer) MergeTable(all Table) error {
	var entries []register.FenceEntry
	for _, b := range all {
		e, err := register.DecodeFenceEntry(b)
		if err != nil {
			return err
		}
		entries = append(entries, e)
	}
	if len(entries) == 0 {
		return nil
	}
	return f.Learn(entries)
}

// run spreads learned entries and completes fences until the node stops.
func (f *Fencer) run() {
	for {
		f.spread()
		f.startCompletions()
		select {
		case <-f.work:
		case <-f.core.Context().Done():
			return
		}
	}
}

// spread passes the entries that one shard has learned on to the other shards and to the store.
func (f *Fencer) spread() {
	f.mu.Lock()
	entries := f.learned.Entries()
	f.learned = register.Fences{}
	f.mu.Unlock()
	if len(entries) == 0 || f.core.State() == nil {
		return
	}
	if err := f.Learn(entries); err != nil && f.core.Context().Err() == nil {
		f.core.Fail(err)
	}
}

// Refresh reads the register of a lock's fence, which is authoritative, and learns its entry. Fences are
// installed only at members, so a client depends on this.
func (f *Fencer) Refresh(ctx context.Context, lock string) error {
	e, err := fence.Load(f.replica.Registers(ctx), lock)
	if err != nil || e.Empty() && e.Drop.Step == 0 {
		return err
	}
	return f.Learn([]register.FenceEntry{e})
}

// startCompletions starts to complete the unsealed fences that block operations, up to maxCompleting at a
// time.
func (f *Fencer) startCompletions() {
	f.mu.Lock()
	defer f.mu.Unlock()
	busy := 0
	for _, started := range f.unsealed {
		if started {
			busy++
		}
	}
	for lock, started := range f.unsealed {
		if started || busy == maxCompleting {
			continue
		}
		busy++
		f.unsealed[lock] = true
		f.core.Go(func() {
			f.complete(lock)
			f.mu.Lock()
			delete(f.unsealed, lock)
			f.mu.Unlock()
			f.wake()
		})
	}
}

func (f *Fencer) complete(lock string) {
	r, cancel := f.RingWithIdleTimeout(f.core.Context(), f.core.ExtendForSyncs(completeIdleTimeout, 1))
	defer cancel()
	err := fence.FinishDrop(r, lock)
	if err == nil {
		err = fence.Complete(r, lock)
	}
	if err == nil {
		err = f.Refresh(r.Ctx, lock)
	}
	if err != nil && f.core.Context().Err() == nil {
		f.core.Log.Debug("could not complete a fence that blocks operations", "lock", lock, "error", err)
	}
}
