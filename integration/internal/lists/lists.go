// Package lists is a list-append workload that checks transactions for strict serializability. Clients
// append to lists at many keys, with every kind of transaction and at all members of a ring, sometimes with
// the fences of several locks. Package internal/testutil/history checks the result.
//
// This package serves the project's own tests, and is not for users.
package lists

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/integration/internal/crew"
	"github.com/chord-plugin/chord-plugin/internal/testutil/history"
)

const (
	prefix     = "lists/"
	lockPrefix = "listlocks/"
	// retryPause is how long a worker waits after a failure.
	retryPause = 50 * time.Millisecond
)

// Config configures the workload.
type Config struct {
	// Seed makes each worker's random choices reproducible, but not their interleaving.
	Seed uint64
	// Keys is the number of lists, and Branches the number of prefixes that they are spread over. Defaults:
	// 40 and 8.
	Keys, Branches int
	// Clients is the number of workers that read and append. Default: 8.
	Clients int
	// Locks is the number of locks. Two workers take turns holding each. Default: 2.
	Locks int
	// Think is a client's longest pause between two transactions. Default: 10 ms.
	Think time.Duration
	// Timeout is the deadline of a transaction. Default: 5 s.
	Timeout time.Duration
}

// Lists is a running workload.
type Lists struct {
	*crew.Crew
	cfg  Config
	keys []string

	mu    sync.Mutex
	value int // the last value appended
	done  []record
	// fences holds the raised fences of each lock, in order.
	fences map[string][]backend.Fence
}

// record is a completed transaction and the fences that it used.
type record struct {
	history.Txn
	fences []backend.Fence
}

// Start runs the workload against the targets until Stop. Every target must implement
// backend.Transactional. Locks are used only if the targets support fencing. The workload needs exclusive
// use of the prefixes "lists/" and "listlocks/".
func Start(cfg Config, targets ...crew.Target) *Lists {
	cfg.Keys = cmp.Or(cfg.Keys, 40)
	cfg.Branches = cmp.Or(cfg.Branches, 8)
	cfg.Clients = cmp.Or(cfg.Clients, 8)
	cfg.Locks = cmp.Or(cfg.Locks, 2)
	cfg.Think = cmp.Or(cfg.Think, 10*time.Millisecond)
	cfg.Timeout = cmp.Or(cfg.Timeout, 5*time.Second)
	l := &Lists{Crew: crew.New(targets...), cfg: cfg, fences: map[string][]backend.Fence{}}
	for i := range cfg.Keys {
		l.keys = append(l.keys, fmt.Sprintf("%s%d/%d", prefix, i%cfg.Branches, i))
	}
	for id := range cfg.Clients {
		rng := rand.New(rand.NewPCG(cfg.Seed, uint64(id)))
		l.startWorker(rng, cfg.Think, func(at crew.Target) { l.client(rng, id, at) })
	}
	if backend.CapabilitiesOf(targets[0].Backend).Has(backend.CanLock | backend.CanFence) {
		for id := range 2 * cfg.Locks {
			rng := rand.New(rand.NewPCG(cfg.Seed, uint64(cfg.Clients+id)))
			l.startWorker(rng, time.Second, func(at crew.Target) { l.hold(rng, fmt.Sprint(lockPrefix, id/2), at) })
		}
	}
	return l
}

// startWorker starts a goroutine that calls do repeatedly, each time with a random target.
func (l *Lists) startWorker(rng *rand.Rand, think time.Duration, do func(crew.Target)) {
	l.Go(func() {
		for l.Pause(time.Duration(rng.Int64N(int64(think)))) {
			if at, ok := l.Any(rng); ok {
				do(at)
			} else if !l.Pause(retryPause) {
				return
			}
		}
	})
}

// hold takes a lock, raises its fence, and releases the lock after a while.
func (l *Lists) hold(rng *rand.Rand, key string, at crew.Target) {
	ctx, cancel := l.Wait(10 * time.Second)
	defer cancel()
	lock, err := at.Backend.(backend.Locker).Lock(ctx, backend.LockOptions{Key: key, Own: backend.SessionOptions{TTL: backend.MinTTL}})
	if err != nil {
		return // the lock is taken or the member is down; package locks checks these cases
	}
	f := backend.FenceOf(lock)
	call := l.Now()
	if err := at.Backend.(backend.Fencer).Fence(ctx, f); err == nil {
		l.mu.Lock()
		l.fences[key] = append(l.fences[key], f)
		l.done = append(l.done, record{Txn: history.Txn{
			Name: "holder at " + at.Name, Call: call, Return: l.Now(), Outcome: history.Committed, Ops: []history.Op{history.Append(fenceOf(key), int(f.Token))},
		}})
		l.mu.Unlock()
		l.Pause(time.Duration(rng.Int64N(int64(time.Second))))
	}
	end, stop := crew.Call(l.cfg.Timeout)
	defer stop()
	_ = lock.Unlock(end) // if this fails, the session expires
}

func fenceOf(lock string) string { return "the fence of " + lock }

// recentFences returns fences of some of the locks: usually the latest, occasionally the one before.
func (l *Lists) recentFences(rng *rand.Rand) (fences []backend.Fence) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for i := range l.cfg.Locks {
		of := l.fences[fmt.Sprint(lockPrefix, i)]
		if len(of) > 1 && rng.IntN(8) == 0 {
			of = of[:len(of)-1]
		}
		if len(of) > 0 && rng.IntN(3) > 0 {
			fences = append(fences, of[len(of)-1])
		}
	}
	return fences
}

// Report summarizes a run.
type Report struct {
	lists *Lists
	// Happened, InDoubt and Nothing count the committed, indeterminate and failed transactions. Fences
	// counts the fences raised, and Fenced the committed transactions that used any.
	Happened, InDoubt, Nothing, Fences, Fenced int
}

// Stop stops the workload and returns a report.
func (l *Lists) Stop() *Report {
	l.Crew.Stop()
	r := &Report{lists: l}
	for _, d := range l.done {
		switch d.Outcome {
		case history.Committed:
			r.Happened++
		case history.Indeterminate:
			r.InDoubt++
		default:
			r.Nothing++
		}
		if len(d.fences) > 0 && d.Outcome == history.Committed {
			r.Fenced++
		}
	}
	for _, of := range l.fences {
		r.Fences += len(of)
	}
	return r
}

// String summarizes the report on one line.
func (r *Report) String() string {
	return fmt.Sprintf("%d list transactions committed, %d of them fenced (%d fences raised); %d failed, %d indeterminate", r.Happened, r.Fenced, r.Fences, r.Nothing, r.InDoubt)
}

// Judge reads all lists at each target. It returns the unexpected errors of the run, and an error if the
// history is not strictly serializable.
func (r *Report) Judge(ctx context.Context, targets ...crew.Target) error {
	l := r.lists
	txns := make([]history.Txn, 0, len(l.done)+len(targets))
	for _, d := range l.done {
		for _, f := range d.fences {
			d.Ops = append(d.Ops, history.Read(fenceOf(f.Key), l.tokensUpTo(f)...))
		}
		txns = append(txns, d.Txn)
	}
	for _, at := range targets {
		t := history.Txn{Name: "final read at " + at.Name, Call: l.Now(), Outcome: history.Committed}
		list, err := at.Backend.List(ctx, backend.ListQuery{Prefix: prefix, Values: true})
		if err != nil {
			return fmt.Errorf("final read at %s: %w", at.Name, err)
		}
		t.Ops, t.Return = l.listed(prefix, list.Items), l.Now()
		txns = append(txns, t)
	}
	var wrong []error
	for _, line := range l.Wrong() {
		wrong = append(wrong, errors.New(line))
	}
	return errors.Join(append(wrong, history.Check(txns))...)
}

// tokensUpTo returns the raised tokens of f's lock, up to and including f's.
func (l *Lists) tokensUpTo(f backend.Fence) (tokens []int) {
	for _, of := range l.fences[f.Key] {
		if of.Token <= f.Token {
			tokens = append(tokens, int(of.Token))
		}
	}
	slices.Sort(tokens)
	return tokens
}

// parse returns the list in an entry. A nil entry holds the empty list.
func parse(e *backend.Entry) (list []int) {
	if e == nil {
		return nil
	}
	for word := range strings.FieldsSeq(string(e.Value)) {
		n, err := strconv.Atoi(word)
		if err != nil {
			n = -1 // a value that no client appends
		}
		list = append(list, n)
	}
	return list
}
