package hostsim

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/host/hostsql"
)

// defaultPool is the hosts' default for max_parallel.
const defaultPool = 128

// A socketWorld is a world whose servers use the PostgreSQL socket, each with an agent of its own.
type socketWorld struct {
	*world
	witness *witness
	// product and pool apply to the hosts that start.
	product string
	pool    int
	hosts   []*stockHost
	// agents maps names to all agents that have started.
	agents sync.Map
	// mounting is set while clients change the table under core/. rows counts the rows of all tables.
	mounting atomic.Bool
	rows     atomic.Int64
}

// simulateSocket returns the first violation of a run. Odd seeds play Vault, and even ones OpenBao.
func simulateSocket(t *testing.T, s socketScenario, seed uint64) error {
	cfg := Config{Seed: seed, Pause: 200 * ms, Delay: delays[seed/2%2], SessionTTL: sessionTTL(seed)}
	prefix := "vault/"
	if s.withAdapter {
		prefix = "" // An adapter has none.
	}
	return inWorld(t, cfg, prefix, func(base *world) {
		w := &socketWorld{world: base, product: []string{hostsql.OpenBao, hostsql.Vault}[seed%2], pool: defaultPool}
		w.initialize()
		defer w.startNeighbor()()
		w.witness = &witness{Storage: w.storage, w: base, terms: map[string]int64{}, last: map[string]landing{}}
		w.storage = w.witness
		defer w.shutDown()
		for range 3 {
			w.hosts = append(w.hosts, w.startHost(w.startAgent()))
		}
		if s.withAdapter {
			w.start()
		}
		w.SetFaults(s.faults)
		w.play(func() { s.run(w) })
		w.judgeStandbys()
		w.judgeMemory()
	})
}

// initialize stores a keyring, without which any host may write.
func (w *socketWorld) initialize() {
	if _, err := w.storage.Put(w.ctx, w.prefix+"core/keyring", []byte("sealed"), backend.PutOptions{}); err != nil {
		panic(err)
	}
}

// startNeighbor runs another cluster without a prefix, whose failovers must not affect this one.
func (w *socketWorld) startNeighbor() (stop func()) {
	ctx, stop := context.WithCancel(w.ctx)
	storage := w.storage
	w.stopping.Go(func() {
		for w.prefix != "" && wait(ctx, time.Second) {
			own := backend.SessionOptions{TTL: backend.MinTTL, LockDelay: backend.NoLockDelay}
			lock, err := storage.Lock(ctx, backend.LockOptions{Key: lockKey, Own: own})
			if err == nil {
				err = errors.Join(storage.Fence(ctx, backend.FenceOf(lock)), lock.Unlock(ctx))
			}
			if err != nil && ctx.Err() == nil {
				w.failf("progress", "another cluster cannot use its lock: %w", err)
			}
		}
	})
	return stop
}

// judgeStandbys requires that a long transaction succeeds at each server, now that nothing is written.
func (w *socketWorld) judgeStandbys() {
	for _, h := range w.hosts {
		if w.ctx.Err() != nil || !h.sql.transacts() {
			return
		}
		if _, err := h.role.Load().readPiecemeal(true, hostKeys); err != nil {
			w.failf("progress", "at rest, a transaction at %s has failed: %w", h.name, err)
		}
	}
}

// shutDown stops the hosts, and then their agents.
func (w *socketWorld) shutDown() {
	for _, h := range w.hosts {
		h.process.wake()
	}
	w.Close()
	for _, h := range w.hosts {
		h.process.kill()
		h.agent.Load().stop()
	}
}

func TestSocketSeeds(t *testing.T) {
	for _, s := range socketScenarios {
		t.Run(s.name, func(t *testing.T) { s.simulation().runSeeds(t) })
	}
}
