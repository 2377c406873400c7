package ringsim

import (
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/cut"
)

// takeSnapshots takes snapshots between restores, if the run has snapshots. It does not check whether a
// restore is in progress, because package cut must detect that itself.
func (w *restoreWorkload) takeSnapshots() {
	if !w.snapshots {
		return
	}
	w.repeat(300*time.Millisecond, func(n *node, done func()) {
		w.spawn(n, snapshotTimeout, func(p *process) {
			w.save(txnEnv{fenceEnv{p}})
			done()
		})
	}, w.takeSnapshots)
}

// save records a snapshot as one read of all keys at the time of its cut. If a write was in flight then,
// each key is a separate read that lasts until the end of the snapshot.
func (w *restoreWorkload) save(r txnEnv) {
	at, err := r.takeCut()
	if err != nil {
		return
	}
	r.wait(w.kernel.Between(0, w.pause), func(func()) {}) // a restore may start meanwhile
	e := event{kind: readEvent, outcome: happened, keys: allKeys, call: at.when, began: at.when, ret: at.when}
	err = at.Each("", true, func(it *cut.Item) error {
		if i := slices.Index(restoreKeys[:], it.Key); i >= 0 {
			e.data[i] = dataOf(it.Value.Data)
		}
		return nil
	})
	if err != nil {
		return
	}
	w.stats.Snapshots++
	if !at.SawInFlight {
		w.events = append(w.events, &e)
		return
	}
	w.stats.InFlight++
	for i := range restoreKeys {
		one := e
		one.keys, one.ret = [len(restoreKeys)]bool{}, w.kernel.Now
		one.keys[i] = true
		w.events = append(w.events, &one)
	}
}
