//go:build stock

package stock

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/integration/internal/socketring"
	"github.com/chord-plugin/chord-plugin/integration/internal/vaultfleet"
	"github.com/chord-plugin/chord-plugin/internal/harness/cluster"
)

const (
	// firstRenewal is how far into a term a server begins to renew its lock. From then on, a request is always waiting
	// at its agent.
	firstRenewal = 5 * time.Second
	// earliestExpiry is the shortest time in which an agent that runs gives up on a silent server.
	earliestExpiry = 10 * time.Second
	// lateWrites is the number of writes that wait at a paused server.
	lateWrites = 20
	// headStart is how long a server gets to pass writes on to its frozen agent.
	headStart = 2 * time.Second
	// pooledWrites would exceed the patience if each of them waited for a renewal.
	pooledWrites = int(patience/firstRenewal) + 6
)

// awaitRenewals returns when a term that has already begun is past its first renewal.
func awaitRenewals() { time.Sleep(firstRenewal + time.Second) }

// killActive kills the active server. It returns as soon as another one has the lock.
func (f *fleet) killActive(old *vaultfleet.Server) (next *vaultfleet.Server, took time.Duration) {
	f.Helper()
	return f.failOver(old, func() { f.kill(old) })
}

// failOver injects a fault at the active server, and returns as soon as another one has the lock.
func (f *fleet) failOver(old *vaultfleet.Server, fault func()) (next *vaultfleet.Server, took time.Duration) {
	f.Helper()
	offsets := map[*vaultfleet.Server]int64{}
	for _, s := range f.vault.Others(old) {
		offsets[s] = s.LogSize()
	}
	fault()
	start := time.Now()
	f.await("a successor of "+old.Name, func(context.Context) error {
		for s, offset := range offsets {
			if len(s.Said(offset, becameActive)) > 0 {
				next = s
				return nil
			}
		}
		return errors.New("no server has acquired the lock")
	})
	took = time.Since(start)
	f.Logf("%s has the lock %.1f s after the fault at %s", next.Name, took.Seconds(), old.Name)
	return next, took
}

// The first server is killed while it renews its lock, and its successor at the very start of its term. In both cases,
// the agent must release the lock before it could have expired. A busy machine can delay a release, but cannot hasten
// an expiry, so the best of several attempts counts.
func TestKilledServer(t *testing.T) {
	const attempts = 4
	r := startRing(t)
	f := r.startFleet(r.members())
	bestLate, bestEarly := patience, patience
	for i := 0; i < attempts && max(bestLate, bestEarly) >= earliestExpiry; i++ {
		f.underLoad(func(l *vaultfleet.Load) {
			first := f.active()
			awaitRenewals()
			second, late := f.killActive(first)
			_, early := f.killActive(second)
			bestLate, bestEarly = min(bestLate, late), min(bestEarly, early)
			f.must(l.WaitAcknowledged(f.ctx, writesPerStep))
			f.restart(first, second)
			f.awaitNamed(f.active())
		})
	}
	f.verify()
	require.Less(t, bestLate, earliestExpiry, "failover from a server that renews its lock")
	require.Less(t, bestEarly, earliestExpiry, "failover at the start of a term")
}

// A server that resumes after its successor has taken over stores none of the writes that waited for it.
func TestPausedServer(t *testing.T) {
	t.Parallel()
	t.Run("alone", func(t *testing.T) {
		r := startRing(t)
		f := r.newFleet(r.members(), socketring.NoCache)
		f.initialize()
		f.underLoad(func(*vaultfleet.Load) { f.pauseActive(false) })
		f.verify()
	})
	// With its cache, the server needs no storage to check a token, so the writes get as far as the agent's socket.
	t.Run("with its agent", func(t *testing.T) {
		r := startRing(t)
		f := r.newFleet(r.members(), "")
		f.initialize()
		f.pauseActive(true) // There is no load, because that would notice stale reads from the cache.
	})
}

// pauseActive freezes the active server until another one has taken over. Writes wait at the server or, if its agent is
// frozen too, between the two.
func (f *fleet) pauseActive(withAgent bool) {
	old := f.active()
	agent := f.Members[f.index(old)]
	f.ok(old, http.MethodPost, "sys/mounts/plain", object{"type": "kv"})
	f.ok(old, http.MethodPost, "plain/witness", object{"by": "old"})
	for i := range lateWrites { // This fills the cache for the check whether a secret exists.
		f.ask(old, http.MethodGet, latePath(i), nil)
	}

	var writing sync.WaitGroup
	answers, errs := make([]*vaultfleet.Answer, lateWrites), make([]error, lateWrites)
	sendWrites := func() {
		for i := range lateWrites {
			writing.Go(func() {
				answers[i], errs[i] = old.AskAlone(f.ctx, f.vault.Root, http.MethodPost, latePath(i), object{"by": "late"})
			})
		}
	}
	start := time.Now()
	if withAgent {
		f.must(agent.Freeze())
		sendWrites()
		time.Sleep(headStart)
		f.must(old.Freeze(false))
	} else {
		f.must(old.Freeze(false))
		sendWrites()
	}
	next := f.active(old)
	f.Logf("%s is active %.1f s after the SIGSTOP of %s", next.Name, time.Since(start).Seconds(), old.Name)
	f.ok(next, http.MethodPost, "plain/witness", object{"by": "next"})

	if withAgent {
		f.restartKilledAgent(old)
	}
	f.must(old.Thaw())
	writing.Wait()
	refusals := map[string]int{}
	for i, a := range answers {
		f.must(errs[i])
		require.False(f, a.OK(), "the former holder acknowledged a write")
		refusals[fmt.Sprintf("%d %.150s", a.Status, a.Text)]++
	}
	f.Logf("responses to the late writes: %v", refusals)
	f.must(old.WaitHealth(f.ctx, http.StatusTooManyRequests))
	f.awaitNamed(next)

	f.must(f.WaitAlive(f.ctx))
	f.killActive(next) // Its cache could hide a late write.
	last := f.active(next)
	require.Equal(f, []any{"witness"}, f.ok(last, "LIST", "plain", nil).Get("data", "keys"))
	require.Equal(f, "next", f.ok(last, http.MethodGet, "plain/witness", nil).String("data", "by"))
	f.restart(next)
}

// latePath alternates between an existing secret and new ones.
func latePath(i int) string {
	if i%2 == 0 {
		return "plain/witness"
	}
	return fmt.Sprint("plain/late-", i)
}

// Stopping the active server's agent costs one failover and no unseal. Stopping a standby's agent costs nothing.
func TestAgentRestart(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(*cluster.Member) error{
		"SIGTERM": (*cluster.Member).Stop,
		"SIGKILL": (*cluster.Member).Kill,
	} {
		t.Run(name, func(t *testing.T) {
			r := startRing(t)
			f := r.startFleet(r.members())
			restartAgent := func(s *vaultfleet.Server, meanwhile func()) {
				m := r.Members[f.index(s)]
				f.must(end(m))
				meanwhile()
				f.must(m.Start())
				f.must(r.WaitAlive(f.ctx))
			}
			f.underLoad(func(l *vaultfleet.Load) {
				old, start := f.active(), time.Now()
				restartAgent(old, func() {
					next := f.active(old)
					t.Logf("%s is active %.1f s after the signal", next.Name, time.Since(start).Seconds())
					f.must(l.WaitAcknowledged(f.ctx, writesPerStep))
				})
				next := f.active(old)
				f.awaitNamed(next)
				restartAgent(old, func() {})
				f.awaitNamed(next)
				require.Equal(t, 2, f.terms())

				restartAgent(next, func() {}) // The agent may be back before the server has noticed anything.
				f.await("the next term", func(context.Context) error {
					if f.terms() < 3 {
						return errors.New("no server has acquired the lock")
					}
					return nil
				})
			})
			f.verify()
			require.Equal(t, 3, f.terms())
		})
	}
}

// A renewal that waits at the agent must not keep a small pool's connection from the server's requests.
func TestSmallPool(t *testing.T) {
	t.Parallel()
	sizes := []int{1, 2}
	if product == "OpenBao" {
		sizes = []int{2, 3} // It needs a second connection during a transaction, with any database.
	}
	for _, size := range sizes {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			r := startRing(t)
			f := r.newFleet(r.members(), "")
			for i, a := range f.agents {
				f.stanzas[i] = storage.Block("storage", a.socketDir, socketring.HA, fmt.Sprintf(`max_parallel = "%d"`, size))
			}
			f.initialize()
			old := f.active()
			awaitRenewals()
			ctx, cancel := context.WithTimeout(f.ctx, patience)
			defer cancel()
			path := func(i int) string { return fmt.Sprintf("%s/data/%d", vaultfleet.KV, i) }
			start := time.Now()
			for i := range pooledWrites {
				_, err := old.Must(ctx, f.vault.Root, http.MethodPost, path(i), object{"data": object{"n": i}})
				f.must(err)
			}
			t.Logf("%d writes took %.1f s", pooledWrites, time.Since(start).Seconds())
			require.Equal(t, 1, f.terms())

			f.killActive(old)
			next := f.active(old)
			for i := range pooledWrites {
				require.EqualValues(t, i, f.ok(next, http.MethodGet, path(i), nil).Get("data", "data", "n"))
			}
		})
	}
}
