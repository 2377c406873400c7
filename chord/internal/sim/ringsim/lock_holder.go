package ringsim

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/fence"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
)

// lockKeys are the locks. Each is a register: the last writer holds the lock, and the index of its write is
// the fencing token.
var lockKeys = []string{"\x00lock 1", "\x00lock 2"}

// fenceEvent records that a fence was in force at a given time. If dropped is set, it records instead that
// a drop of this fence and all older ones began then.
type fenceEvent struct {
	fence   register.Fence
	at      time.Duration
	dropped bool
}

// lockHolder is a client that takes a lock, raises its fence and makes fenced writes. It keeps writing even
// if another client takes the lock.
type lockHolder struct {
	client
	lock   string
	token  uint64
	writes int // writes left to make with this token
}

// randomNode picks a random node, and returns it if it is up and nil otherwise.
func (s *Sim) randomNode() *node {
	if n := s.nodes[s.kernel.Rand.IntN(len(s.nodes))]; n.up {
		return n
	}
	return nil
}

// after calls next after a random pause of up to d, unless the workload has ended.
func (h *lockHolder) after(d time.Duration, next func()) {
	h.sim.kernel.After(h.sim.kernel.Between(d/4, d), func() {
		if h.sim.kernel.Now < h.until {
			next()
		}
	})
}

// run takes the lock from its current holder.
func (h *lockHolder) run() {
	n := h.sim.randomNode()
	if n == nil {
		h.after(20*time.Millisecond, h.run)
		return
	}
	n.takeLock(h.lock, time.Second, func(token uint64) {
		if h.token = token; token == 0 {
			h.after(50*time.Millisecond, h.run)
			return
		}
		h.writes = 1 + h.sim.kernel.Rand.IntN(12)
		h.raise()
	})
}

// takeLock makes the caller the holder of a lock. It calls done with the token, or with 0 on failure.
func (n *node) takeLock(lock string, timeout time.Duration, done func(token uint64)) {
	n.read(lock, false, timeout, func(res register.Result) {
		if res.Outcome != register.Done || !n.up {
			done(0)
			return
		}
		n.submit(lock, register.Change{Kind: register.Put, If: true, Index: res.Index}, timeout, func(res register.Result) {
			if res.Outcome != register.Done {
				res.Index = 0
			}
			done(res.Index)
		})
	})
}

// raise raises the fence, retrying at random nodes until it is in force.
func (h *lockHolder) raise() {
	s := h.sim
	n := s.randomNode()
	if n == nil {
		h.after(20*time.Millisecond, h.raise)
		return
	}
	over, timeout := false, s.kernel.Between(200*time.Millisecond, 3*time.Second)
	ended := func(err error) {
		if over {
			return
		}
		over = true
		switch {
		case err == nil:
			s.stats.Fences++
			s.fenceEvents = append(s.fenceEvents, fenceEvent{fence: register.Fence{Key: h.lock, Token: h.token}, at: s.kernel.Now})
			h.readKeys(0)
		case errors.Is(err, fence.ErrNewer):
			h.after(100*time.Millisecond, h.write) // write anyway, although the lock is lost
		default:
			h.after(20*time.Millisecond, h.raise)
		}
	}
	n.raiseFence(h.lock, h.token, timeout, ended)
	s.kernel.After(timeout+4*time.Second, func() { ended(errNoAnswer) }) // in case the node crashes
	if s.kernel.Chance(0.1) {
		boot := n.boot
		s.kernel.After(s.kernel.Between(0, 100*time.Millisecond), func() { // crash while the fence is being raised
			if n.up && n.boot == boot && !over && s.kernel.Now < h.until {
				s.restart(n)
			}
		})
	}
}

// restart crashes a node and restarts it shortly afterward.
func (s *Sim) restart(n *node) {
	n.crash()
	s.stats.Crashes++
	s.kernel.After(s.kernel.Between(time.Millisecond, 100*time.Millisecond), func() {
		if !n.up && !n.dead() {
			n.start()
		}
	})
}

// readKeys reads some of the keys from index i on, as a new holder does before it writes.
func (h *lockHolder) readKeys(i int) {
	n := h.sim.randomNode()
	if i == len(h.sim.keys) || n == nil {
		h.after(20*time.Millisecond, h.write)
		return
	}
	if h.sim.kernel.Chance(0.5) {
		h.readKeys(i + 1)
		return
	}
	h.get(n, h.sim.keys[i], time.Second, func() { h.readKeys(i + 1) })
}

// write makes the remaining fenced writes, occasionally after a long pause.
func (h *lockHolder) write() {
	k, n := h.sim.kernel, h.sim.randomNode()
	switch {
	case h.writes == 0:
		h.after(300*time.Millisecond, h.run)
		return
	case n == nil:
		h.after(20*time.Millisecond, h.write)
		return
	}
	h.writes--
	pause := 30 * time.Millisecond
	if k.Chance(0.1) {
		pause = 1500 * time.Millisecond
	}
	h.sim.nextData++
	key := h.sim.keys[k.Rand.IntN(len(h.sim.keys))]
	in := input{kind: opPut, key: key, data: h.sim.nextData, fence: register.Fence{Key: h.lock, Token: h.token}}
	ch := register.Change{Kind: register.Put, Data: encodeData(in.data), Fences: []register.Fence{in.fence}}
	h.submitOrVote(n, in, ch, k.Between(50*time.Millisecond, 2*time.Second), func() { h.after(pause, h.write) })
}

// applyFences tightens a history for the checker: a fenced write that took effect must have done so before
// a newer fence was in force, or after a drop of that fence began. It returns an error for a write that
// cannot have done so, or that was observed although it was reported as fenced.
func applyFences(history []porcupine.Operation, fences []fenceEvent, fenced map[int]bool) ([]porcupine.Operation, error) {
	history = slices.DeleteFunc(slices.Clone(history), func(o porcupine.Operation) bool {
		return o.Input.(input).kind == opStale && fenced[o.Output.(output).data] // one owner held the value temporarily
	})
	seen := map[int]int64{} // when each value was first observed
	for _, o := range history {
		in, out := o.Input.(input), o.Output.(output)
		if in.kind == opStale || in.kind != opGet && in.kind != opPop || out.data == 0 {
			continue
		}
		if at, ok := seen[out.data]; !ok || o.Return < at {
			seen[out.data] = o.Return
		}
		if fenced[out.data] {
			return history, fmt.Errorf("key %q: %d was observed, but that write was reported as fenced", in.key, out.data)
		}
	}
	slices.SortFunc(fences, func(a, b fenceEvent) int { return cmp.Compare(a.at, b.at) })
	for i := range history {
		o := &history[i]
		in, out := o.Input.(input), o.Output.(output)
		latest, wasSeen := seen[in.data]
		if in.fence.Token == 0 || out.unknown && !wasSeen {
			continue
		}
		if !wasSeen || o.Return < latest {
			latest = o.Return
		}
		for _, f := range fences {
			if f.dropped || f.fence.Key != in.fence.Key || f.fence.Token <= in.fence.Token || droppedBy(fences, f.fence, latest) {
				continue
			}
			if int64(f.at) < o.Call {
				return history, fmt.Errorf("key %q: the write of %d with token %d took effect, but began after token %d was in force", in.key, in.data, in.fence.Token, f.fence.Token)
			}
			out.unknown = false
			o.Return, o.Output = min(o.Return, int64(f.at)), out
			break
		}
	}
	return history, nil
}

// checkFinalHolder checks that a new lock holder can raise its fence and write every key, and that the
// previous holder cannot write.
func (s *Sim) checkFinalHolder() error {
	newest := s.newest().Configuration().Epoch
	up := slices.DeleteFunc(s.up(), func(n *node) bool { return n.conf().Epoch != newest }) // only the nodes that could catch up
	for i, lock := range lockKeys {
		if len(s.fenceEvents) == 0 {
			return nil
		}
		var tokens []uint64
		for range 2 {
			err := s.await("taking a lock", func(done func(register.Result)) {
				up[i%len(up)].takeLock(lock, 0, func(token uint64) {
					res := register.Result{Outcome: register.Done, Index: token}
					if token == 0 {
						res.Outcome = register.Overloaded
					}
					done(res)
				})
			}, func(_ time.Duration, res register.Result) error {
				tokens = append(tokens, res.Index)
				return nil
			})
			if err != nil {
				return err
			}
		}
		var raiseErr error
		err := s.await("the last fence", func(done func(register.Result)) {
			up[(i+1)%len(up)].raiseFence(lock, tokens[1], maxLatency, func(err error) {
				raiseErr = err
				done(register.Result{Outcome: register.Done})
			})
		}, func(time.Duration, register.Result) error { return nil })
		if raiseErr != nil {
			return fmt.Errorf("the last fence, with token %d: %w", tokens[1], raiseErr)
		}
		if err != nil {
			return err
		}
		for j, key := range s.allKeys {
			s.nextData++
			data := s.nextData
			n := up[(i+j)%len(up)]
			err := s.await(fmt.Sprintf("the newest holder's write of %q at node %s", key, n.name), func(done func(register.Result)) {
				n.submit(key, register.Change{Kind: register.Put, Data: encodeData(data), Fences: []register.Fence{{Key: lock, Token: tokens[1]}}}, 0, done)
			}, func(call time.Duration, res register.Result) error {
				s.record(97, call, input{kind: opPut, key: key, data: data}, output{ok: true, index: res.Index})
				return nil
			})
			if err != nil {
				return err
			}
			err = s.await(fmt.Sprintf("the old holder's write of %q at node %s", key, n.name), func(done func(register.Result)) {
				n.submit(key, register.Change{Kind: register.Put, Data: encodeData(data), Fences: []register.Fence{{Key: lock, Token: tokens[0]}}}, 0, func(res register.Result) {
					if res.Outcome == register.Fenced {
						res.Outcome = register.Done
					} else if res.Outcome == register.Done {
						res.Outcome = register.Unknown
					}
					done(res)
				})
			}, func(time.Duration, register.Result) error { return nil })
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// killProcesses kills all remaining processes, so that no coroutine leaks.
func (s *Sim) killProcesses() {
	for _, n := range s.nodes {
		for p := range n.processes {
			p.Kill()
		}
	}
}
