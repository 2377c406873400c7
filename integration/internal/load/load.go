// Package load is a single-key workload that checks a ring for linearizability and lost writes. Concurrent
// clients get, put, compare-and-swap, pop and delete keys, and record every operation.
//
// This package serves the project's own tests, and is not for users.
package load

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/integration/internal/crew"
	"github.com/chord-plugin/chord-plugin/internal/harness/judge"
)

// Config configures the workload.
type Config struct {
	// Seed makes each client's random choices reproducible, but not their interleaving.
	Seed uint64
	// Clients is the number of clients per target. Default: 2.
	Clients int
	// Keys is the number of keys that all clients share. Default: 24.
	Keys int
	// Think is a client's longest pause between two operations; the average is half of it. Default: 10 ms.
	Think time.Duration
	// Timeout is the deadline of an operation. Default: 5 s.
	Timeout time.Duration
	// ListEvery is the pause between two listings. Default: 200 ms.
	ListEvery time.Duration
	// Generation is how long the clients share one set of keys. They then move to a new set and read the
	// old ones only occasionally, which keeps each key's history short. Default: the keys never change.
	Generation time.Duration
	// Ledger is the maximum number of private keys per client. At the limit, a client deletes its oldest
	// key before it writes another. Default: 20,000.
	Ledger int
}

// failurePause is how long a client waits after a failed operation, so that it does not spin against a
// member that is down.
const failurePause = 20 * time.Millisecond

// Load is a running workload.
type Load struct {
	*crew.Crew
	cfg     Config
	history *judge.History
	ledger  *ledger

	mu    sync.Mutex
	lists []List // successful listings
}

// Start runs the workload against the targets until Stop. The workload needs exclusive use of the prefixes
// "shared/" and "ledger/".
func Start(cfg Config, targets ...crew.Target) *Load {
	cfg.Clients = cmp.Or(cfg.Clients, 2)
	cfg.Keys = cmp.Or(cfg.Keys, 24)
	cfg.Think = cmp.Or(cfg.Think, 10*time.Millisecond)
	cfg.Timeout = cmp.Or(cfg.Timeout, 5*time.Second)
	cfg.ListEvery = cmp.Or(cfg.ListEvery, 200*time.Millisecond)
	cfg.Ledger = cmp.Or(cfg.Ledger, 20_000)
	l := &Load{Crew: crew.New(targets...), cfg: cfg, history: judge.NewHistory(), ledger: newLedger()}
	for i := range len(targets) * cfg.Clients {
		c := &client{
			load: l, id: i, target: targets[i%len(targets)],
			rng: rand.New(rand.NewPCG(cfg.Seed, uint64(i))), seen: map[string]seen{},
		}
		l.Go(c.run)
	}
	l.Go(l.list)
	return l
}

// Now returns the time since the workload started, on the history's clock.
func (l *Load) Now() time.Duration { return l.history.Now() }

// Run blocks for d while the clients work.
func (l *Load) Run(d time.Duration) { time.Sleep(d) }

// Stop stops the clients, waits for the operations in progress, and returns a report.
func (l *Load) Stop() *Report {
	ended := l.Now()
	l.Crew.Stop()
	l.mu.Lock()
	defer l.mu.Unlock()
	r := &Report{Operations: l.history.Operations(), Ended: ended, Lists: l.lists, Wrong: l.Wrong(), load: l}
	for _, t := range l.Targets() {
		r.Members = append(r.Members, t.Name)
	}
	return r
}

// generation returns the current generation of shared keys, counting from 0.
func (l *Load) generation() int {
	if l.cfg.Generation == 0 {
		return 0
	}
	return int(l.Now() / l.cfg.Generation)
}

// generationsUntil returns the number of generations that may have been used by end.
func (l *Load) generationsUntil(end time.Duration) int {
	if l.cfg.Generation == 0 {
		return 1
	}
	return int((end+l.cfg.Timeout)/l.cfg.Generation) + 1
}

// sharedKey returns the nth shared key of a generation.
func (l *Load) sharedKey(generation, n int) string {
	if l.cfg.Generation == 0 {
		return fmt.Sprint(sharedPrefix, n)
	}
	return fmt.Sprintf("%s%04d/%d", sharedPrefix, generation, n)
}

// list lists the ledger repeatedly, at each target in turn. A listing must contain every key that was
// acknowledged before it began, and no key that was deleted before then.
func (l *Load) list() {
	for i := 0; l.Pause(l.cfg.ListEvery); i++ {
		t := l.Targets()[i%len(l.Targets())]
		if l.Resting(t.Name) {
			continue
		}
		before, call := l.ledger.snapshot(), l.Now()
		ctx, cancel := crew.Call(l.cfg.Timeout)
		page, err := t.Backend.List(ctx, backend.ListQuery{Prefix: ledgerPrefix})
		cancel()
		took := l.Now() - call
		if err != nil {
			if code := backend.CodeOf(err); code != backend.Conflict && !crew.Nothing(code) {
				l.WentWrong("list at %s: %v", t.Name, err)
			}
			continue
		}
		for _, wrong := range l.ledger.compare(before, page.Names()) {
			l.WentWrong("the list at %s that began at %v %s", t.Name, call, wrong)
		}
		l.mu.Lock()
		l.lists = append(l.lists, List{t.Name, took})
		l.mu.Unlock()
	}
}
