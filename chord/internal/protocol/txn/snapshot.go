package txn

import (
	"slices"
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
)

// Snapshot is a range as hosts see it at one instant.
type Snapshot struct {
	// Keys are sorted, have no intents, and include tombstones. With Range.Separator, the keys of a group show only
	// whether it had a live key.
	Keys []KeyValue
	// More means that the range continues after UpTo.
	More bool
	UpTo string
}

// Snapshot returns a range as of one instant during the call. If the range changes meanwhile, it tries again
// with the writers paused. It fails with Conflict if the range still keeps changing.
func (c *Coordinator) Snapshot(r Registers, q Range) (Snapshot, error) {
	return c.snapshot(r, q, nil)
}

// snapshot implements Snapshot. Unless paused is nil, the caller resumes the writers.
func (c *Coordinator) snapshot(r Registers, q Range, paused *pauses) (_ Snapshot, err error) {
	if paused == nil {
		paused = &pauses{}
		defer paused.resume()
	}
	first := r.Now()
	began := first
	defer func() { err = markContended(err, began-first, r.Now()-began) }()
	var pause time.Duration
	for try := range maxListTries {
		q.Paused = paused.extend(q.Prefix)
		pic, err := r.Scan(q)
		if err != nil {
			return Snapshot{}, unavailable(q.Prefix, err)
		}
		if pic.Resume != nil {
			paused.add(q.Prefix, pic.Resume)
		}
		seen := keysWithIntents(&pic)
		same := true
		if !holds(ruleStatusBefore) {
			if same, err = c.scanUnchanged(r, &q, &pic, seen, nil); err != nil {
				return Snapshot{}, unavailable(q.Prefix, err)
			}
		}
		states, settled, err := c.resolveScanIntents(r, &pic)
		if err != nil {
			return Snapshot{}, unavailable(q.Prefix, err)
		}
		if settled && holds(ruleStatusBefore) && holds(ruleSecondPass) {
			if same, err = c.scanUnchanged(r, &q, &pic, seen, states); err != nil {
				return Snapshot{}, unavailable(q.Prefix, err)
			}
		}
		// If the range changes despite a pause, a sweep may be releasing the keys of an ended session. That can
		// outlast all tries, unless holdersLive finishes the work.
		if settled && (same || try > 0) && holds(ruleListHolders) {
			live, err := c.holdersLive(r, &pic)
			if err != nil {
				return Snapshot{}, unavailable(q.Prefix, err)
			}
			if !live && try > 0 { // an ended session may hold many more keys of a group than a scan samples
				q.Separator = ""
			}
			same = same && live
		}
		if settled && same && c.checkDuration(r, began) == nil {
			return Snapshot{pic.Keys, pic.More, pic.UpTo}, nil
		}
		q.Pause, began, pause = true, r.Now(), c.nextPause(pause)
		if err := r.Sleep(pause); err != nil {
			return Snapshot{}, unavailable(q.Prefix, err)
		}
	}
	return Snapshot{}, conflict(q.Prefix, "the keys under this prefix kept changing while they were listed; try again, or list a smaller part")
}

// keysWithIntents returns the values in a scan that have intents. It must be called before resolveScanIntents.
func keysWithIntents(pic *ScanResult) map[string]register.Value {
	seen := map[string]register.Value{}
	for i := range pic.Keys {
		if kv := &pic.Keys[i]; kv.Intent != nil {
			seen[kv.Key] = kv.Value
		}
	}
	return seen
}

// scanUnchanged reports whether the scan was accurate at the instant at which the transactions had the
// given states, despite any changes since the scan.
func (c *Coordinator) scanUnchanged(r Registers, q *Range, pic *ScanResult, seen map[string]register.Value, states map[ID]register.State) (bool, error) {
	moves, ok, err := pic.Moved()
	if err != nil || !ok {
		return false, err
	}
	var single, grouped []KeyChange
	for i := range moves {
		m := &moves[i]
		if v, had := seen[m.Key]; had {
			m.Before = v
		} else if at, there := pic.find(m.Key); there {
			m.Before = pic.Keys[at].Value
		}
		if q.group(m.Key) == "" {
			single = append(single, *m)
		} else {
			grouped = append(grouped, *m)
		}
	}
	unchanged, err := c.Unchanged(r, false, states, single)
	if err != nil || slices.Contains(unchanged, false) {
		return false, err
	}
	return c.groupsUnchanged(r, q, pic, states, grouped)
}

// groupsUnchanged reports whether each group in which a key may have been created or deleted has another key
// that existed at the instant.
func (c *Coordinator) groupsUnchanged(r Registers, q *Range, pic *ScanResult, states map[ID]register.State, moves []KeyChange) (bool, error) {
	if len(moves) == 0 {
		return true, nil
	}
	unchanged, err := c.Unchanged(r, true, states, moves)
	moved, doubtful := map[string]bool{}, map[string]bool{}
	for i := range moves {
		if key := moves[i].Key; !unchanged[i] {
			moved[key], doubtful[q.group(key)] = true, true
		}
	}
	for i := range pic.Keys {
		if kv := &pic.Keys[i]; kv.Live && !moved[kv.Key] {
			delete(doubtful, q.group(kv.Key))
		}
	}
	return len(doubtful) == 0, err
}

// find returns the index of a key in the scan.
func (pic *ScanResult) find(key string) (int, bool) {
	return slices.BinarySearchFunc(pic.Keys, key, func(kv KeyValue, key string) int { return strings.Compare(kv.Key, key) })
}

// holdersLive reports whether the holders of all keys in a scan are live, and so were at its instant. It releases
// the keys of the others.
func (c *Coordinator) holdersLive(r Registers, pic *ScanResult) (bool, error) {
	holders := make([]string, len(pic.Keys))
	for i := range pic.Keys {
		holders[i] = pic.Keys[i].Holder()
	}
	ended, err := c.EndedHolders(r, holders)
	if err != nil || len(ended) == 0 {
		return true, err
	}
	var at []int
	for i := range holders {
		if ended[holders[i]] {
			at = append(at, i)
		}
	}
	return false, r.Each(len(at), func(i int) error { return c.Release(r, pic.Keys[at[i]].Key, holders[at[i]]) })
}

// resolveScanIntents replaces the values that have intents with the values that hosts see, and returns the states
// of their transactions. It returns false if a transaction has ended in the meantime, so that the range must be
// scanned again.
func (c *Coordinator) resolveScanIntents(r Registers, pic *ScanResult) (map[ID]register.State, bool, error) {
	var at []int
	var met []ID
	for i := range pic.Keys {
		if in := pic.Keys[i].Intent; in != nil {
			at = append(at, i)
			met = append(met, in.Txn)
		}
	}
	if len(met) == 0 {
		return nil, true, nil
	}
	found, err := c.Decided(r, met)
	if err != nil {
		return nil, false, err
	}
	states, settled := make(map[ID]register.State, len(met)), true
	for i, n := range at {
		cell := &pic.Keys[n]
		states[met[i]] = found[i]
		switch found[i] {
		case register.Committed:
			cell.Value = cell.Applied()
		case register.Absent:
			settled = false
			if _, err := c.Read(r, cell.Key); err != nil { // removes an orphan
				return nil, false, err
			}
		default:
			cell.Value = cell.Old()
		}
	}
	return states, settled, nil
}

// Decided returns the states of the given transactions, all as of one instant during the call. ids may
// contain duplicates. Transactions that were pending at that instant have been nudged since. Absent means
// that the state could not be determined, and the caller must read the cells again.
//
// Each status is read once. If there are several transactions, the pending ones are read a second time. If
// one of them had committed between the read of its status and the read of the next, the two states would
// not belong to one instant, and another caller could have observed the difference.
func (c *Coordinator) Decided(r Registers, ids []ID) ([]register.State, error) {
	states := make([]register.State, len(ids))
	first := map[ID]int{}
	var ask []int // one index into ids for each transaction
	for i, id := range ids {
		if _, ok := first[id]; ok && holds(ruleStatusOnce) {
			continue
		}
		first[id] = i
		ask = append(ask, i)
	}
	read := func(status func(Registers, ID) (register.Status, error)) error {
		return r.Each(len(ask), func(n int) error {
			st, err := status(r, ids[ask[n]])
			states[ask[n]] = st.State
			if err != nil {
				return unavailable("", err) // an indeterminate nudge does not make a read indeterminate
			}
			return nil
		})
	}
	twice := len(first) > 1 && holds(ruleOneMoment)
	if twice {
		if err := read(readStatus); err != nil {
			return nil, err
		}
		ask = slices.DeleteFunc(ask, func(i int) bool { return states[i] != register.Pending })
	}
	if err := read(c.readAndNudge); err != nil {
		return nil, err
	}
	if twice {
		for _, i := range ask {
			if states[i] != register.Pending {
				states[i] = register.Absent
			}
		}
	}
	if holds(ruleStatusOnce) {
		for i, id := range ids {
			states[i] = states[first[id]]
		}
	}
	return states, nil
}
