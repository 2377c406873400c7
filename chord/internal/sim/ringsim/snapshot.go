package ringsim

import (
	"errors"
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/cut"
)

const (
	// snapshotClientID is the client ID of a snapshot's reads in the history.
	snapshotClientID = 99
	// snapshotTimeout is how long one snapshot may take.
	snapshotTimeout = 4 * time.Second
)

// snapshotClient takes snapshots continuously, at nodes that may crash in the meantime.
type snapshotClient struct {
	sim   *Sim
	until time.Duration
}

func (c *snapshotClient) run() {
	s, k := c.sim, c.sim.kernel
	if k.Now > c.until {
		return
	}
	over := false
	next := func() {
		if !over {
			over = true
			k.After(k.Between(10*time.Millisecond, 150*time.Millisecond), c.run)
		}
	}
	n := s.randomNode()
	if n == nil {
		next()
		return
	}
	// Keys keep changing while a slow consumer delays the snapshot.
	delay := k.Between(0, []time.Duration{time.Millisecond, 100 * time.Millisecond, time.Second}[k.Rand.IntN(3)])
	n.spawn(snapshotTimeout, func(p *process) {
		if err := (txnEnv{fenceEnv{p}}).save(delay, func(*cut.Item) {}); errors.Is(err, cut.ErrUndecided) {
			s.stats.GaveUp++
		}
		next()
	})
	k.After(200*time.Millisecond, next) // do not wait for a slow snapshot or a crashed node
}

// save takes a snapshot, reads it after a delay and passes each key to take. It records one read of each
// client key in the history.
//
// Those reads happen at the time of the cut. If a write was in flight then, they end with the snapshot,
// because that write may have taken effect later; checkSnapshots checks the rest.
func (r txnEnv) save(delay time.Duration, take func(*cut.Item)) error {
	s := r.node.sim
	at, err := r.takeCut()
	if err != nil {
		return err
	}
	r.wait(delay, func(func()) {})
	saved := map[string]version{}
	err = at.Each("", true, func(it *cut.Item) error {
		if slices.Contains(s.allKeys, it.Key) {
			saved[it.Key] = versionOf(&it.Value)
		}
		take(it)
		return nil
	})
	if err != nil {
		return err
	}
	s.stats.Snapshots++
	end := at.when
	if at.SawInFlight {
		s.stats.InFlight++
		end = s.kernel.Now
	}
	for _, key := range s.allKeys {
		v := saved[key]
		in := input{kind: opGet, key: key, cutTime: int64(max(at.when, 1))}
		s.recordUntil(snapshotClientID, at.when, int64(end), in, output{data: v.data, index: v.index})
	}
	return nil
}
