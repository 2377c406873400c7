package hostload

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/base/sleep"
	"github.com/chord-plugin/chord-plugin/internal/harness/judge"
)

// A Host is one copy of the service.
type Host struct {
	load    *Load
	name    string
	store   backend.Backend
	stop    context.CancelFunc
	running sync.WaitGroup

	// The load's mu guards the rest.
	// counted is the count that the host's last acknowledged increment has stored.
	counted int
	// copy is what Follow has yielded.
	copy map[string]*backend.Entry
}

// Start starts a host. It runs until Stop, or until its backend is closed.
func (l *Load) Start(name string, store backend.Backend) *Host {
	h := &Host{load: l, name: name, store: store, copy: map[string]*backend.Entry{}}
	l.mu.Lock()
	l.hosts[h] = true
	l.mu.Unlock()
	following, stopFollowing := context.WithCancel(l.t.Context())
	writing, stopWriting := context.WithCancel(l.writing)
	h.stop = func() {
		stopFollowing()
		stopWriting()
	}
	l.t.Cleanup(h.Stop)

	h.running.Go(func() { h.expectEnd(following, "Follow", h.follow(following)) })
	for name, write := range map[string]func(context.Context) error{"Modify": h.count, "Lead": h.campaign, "a write": h.churn} {
		l.writers.Add(1)
		h.running.Go(func() {
			defer l.writers.Done()
			h.expectEnd(writing, name, write(writing))
		})
	}
	return h
}

// Stop stops the host cleanly.
func (h *Host) Stop() {
	h.stop()
	h.running.Wait()
	h.load.mu.Lock()
	defer h.load.mu.Unlock()
	h.load.hosts[h] = false
}

// expectEnd fails the test if a function has returned although it should have waited out the fault.
func (h *Host) expectEnd(ctx context.Context, what string, err error) {
	if ctx.Err() != nil {
		return
	}
	isClosed := func() bool {
		_, err := h.store.Get(ctx, counterKey, backend.GetOptions{})
		return err != nil
	}
	if backend.CodeOf(err) != backend.Closed || !isClosed() {
		h.load.t.Errorf("%s has ended at %s: %v", what, h.name, err)
	}
}

// count increments the counter. The history records each call of Modify as one compare-and-set, of its last attempt.
// If an earlier attempt had taken effect too, its value would appear from nowhere.
func (h *Host) count(ctx context.Context) error {
	l, client := h.load, h.load.newClient()
	for attempt := 0; sleep.For(ctx, think) == nil; {
		op := judge.Operation{Client: client, Member: h.name, Kind: judge.CAS, Key: counterKey, Call: l.history.Now()}
		var count int
		_, err := backend.Modify(ctx, h.store, counterKey, backend.PutOptions{}, func(old *backend.Entry) ([]byte, error) {
			attempt++
			count = countOf(old) + 1
			op.Value = fmt.Sprintf("%d by client %d in attempt %d", count, client, attempt)
			if old != nil {
				op.Expect = string(old.Value)
			}
			return []byte(op.Value), nil
		})
		outcome := h.record(op, err)
		l.mu.Lock()
		switch outcome {
		case judge.Done:
			l.acknowledged++
			h.counted = count
		case judge.Unknown:
			l.unknown++
		}
		l.mu.Unlock()
		if outcome == judge.Nothing {
			return err
		}
	}
	return nil
}

// campaign writes the ledger during each term. After a term, the host writes once more, as if it had been paused.
func (h *Host) campaign(ctx context.Context) error {
	l := h.load
	var late sync.WaitGroup
	defer late.Wait()
	return backend.Lead(ctx, h.store, backend.LockOptions{Key: lockKey, Value: []byte(h.name)}, func(term context.Context, fence backend.Fence) error {
		// When Lead began to raise the fence is unknown. It must have finished by now.
		l.history.Add(judge.Operation{Client: l.newClient(), Member: h.name, Kind: judge.Fence, Key: ledgerKey, Token: fence.Token, Return: l.history.Now(), Outcome: judge.Done})
		defer late.Go(func() { h.writeLate(ctx, fence) })
		for client := l.newClient(); ; {
			if err := h.writeLedger(term, client, fence); err != nil {
				return err
			}
			l.mu.Lock()
			if fence.Token >= l.token {
				l.leader, l.token = h, fence.Token
				l.ledgerWrites++
			}
			l.mu.Unlock()
			if err := sleep.For(term, think); err != nil {
				return err
			}
		}
	})
}

// writeLate writes with the fence of a term that has ended, once another has begun.
func (h *Host) writeLate(ctx context.Context, fence backend.Fence) {
	for isReplaced := false; !isReplaced; {
		if sleep.For(ctx, think) != nil {
			return
		}
		h.load.mu.Lock()
		isReplaced = h.load.token > fence.Token
		h.load.mu.Unlock()
	}
	_ = h.writeLedger(ctx, h.load.newClient(), fence) // The judge checks the outcome.
}

func (h *Host) writeLedger(ctx context.Context, client int, fence backend.Fence) error {
	op := judge.Operation{Client: client, Member: h.name, Kind: judge.Put, Key: ledgerKey, Token: fence.Token, Call: h.load.history.Now()}
	op.Value = fmt.Sprintf("by client %d at %v", client, op.Call)
	var err error
	op.Index, err = h.store.Put(ctx, ledgerKey, []byte(op.Value), backend.PutOptions{Fence: fence})
	h.record(op, err)
	return err
}

// record adds a write that has just returned to the history.
func (h *Host) record(op judge.Operation, err error) judge.Outcome {
	op.Return, op.Err = h.load.history.Now(), fmt.Sprint(err)
	switch backend.CodeOf(err) {
	case 0:
		op.Outcome = judge.Done
	case backend.UnknownOutcome:
		op.Outcome = judge.Unknown
	case backend.Fenced:
		op.Outcome = judge.Refused
	default:
		op.Outcome = judge.Nothing
	}
	h.load.history.Add(op)
	return op.Outcome
}

// churn creates and deletes keys, so that the followers have both to report.
func (h *Host) churn(ctx context.Context) error {
	for i := 0; sleep.For(ctx, 2*think) == nil; i++ {
		var err error
		key := fmt.Sprint(prefix, "churn/", i%churnKeys)
		if i%3 == 0 {
			err = h.store.Delete(ctx, key, backend.DeleteOptions{})
		} else {
			_, err = h.store.Put(ctx, key, []byte(time.Now().String()), backend.PutOptions{})
		}
		if backend.CodeOf(err) == backend.Closed {
			return err
		}
	}
	return nil
}

// follow keeps the host's copy, and checks that each change is one.
func (h *Host) follow(ctx context.Context) error {
	l := h.load
	for changes, err := range backend.Follow(ctx, h.store, prefix) {
		if err != nil {
			return err
		}
		l.mu.Lock()
		for key, e := range changes {
			old := h.copy[key]
			switch {
			case e == nil && old == nil:
				l.t.Errorf("Follow at %s has deleted %s, which it never reported", h.name, key)
			case e == nil:
				delete(h.copy, key)
			case old != nil && (e.ModifyIndex < old.ModifyIndex || e.ModifyIndex == old.ModifyIndex && e.Session == old.Session):
				l.t.Errorf("Follow at %s has reported %+v after %+v", h.name, e, old)
			default:
				h.copy[key] = e
			}
		}
		l.mu.Unlock()
	}
	return nil
}
