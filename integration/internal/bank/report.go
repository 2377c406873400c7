package bank

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/integration/internal/crew"
)

// Report summarizes a run.
type Report struct {
	// Ended is when Stop was called.
	Ended time.Duration
	// Transfers counts the committed transfers, and Attempts all transfers tried.
	Transfers, Attempts int
	// Snapshots counts the snapshots taken.
	Snapshots int
	// Shifts counts the times that a doctor went on or off duty.
	Shifts int
	// Pause is the longest interval in which no transfer committed, and PauseFrom is its start.
	Pause, PauseFrom time.Duration

	bank *Bank
}

// Stop stops the workload, waits for the operations in progress, and returns a report.
func (b *Bank) Stop() *Report {
	ended := b.Now()
	b.Crew.Stop()
	r := &Report{Ended: ended, Snapshots: len(b.snapshots), Shifts: b.shifts, bank: b}
	k := b.newChecker()
	for teller := range k.done {
		r.Transfers += len(k.done[teller])
		r.Attempts += len(b.tellers[teller].log)
	}
	r.Pause, r.PauseFrom = k.longestPause(ended)
	return r
}

// String summarizes the report on one line.
func (r *Report) String() string {
	return fmt.Sprintf("%d of %d transfers committed in %.1f s, longest gap %d ms at %.1f s; %d snapshots; %d shift changes, %d shift checks",
		r.Transfers, r.Attempts, r.Ended.Seconds(), r.Pause.Milliseconds(), r.PauseFrom.Seconds(), r.Snapshots, r.Shifts, r.bank.shiftChecks)
}

// finalCheckTimeout limits Judge's checks at one target. An abandoned transaction can block them for 5 s.
const finalCheckTimeout = 15 * time.Second

// maxProblems is the maximum number of violations of each kind that Judge reports.
const maxProblems = 10

func truncate(problems []string) []string {
	if over := len(problems) - maxProblems; over > 0 {
		return append(problems[:maxProblems:maxProblems], fmt.Sprintf("and %d more", over))
	}
	return problems
}

// Judge resolves the indeterminate transfers. At each of the given targets it then reads all accounts by
// every method and rewrites them. It returns an error if these or the earlier reads violate strict
// serializability. All targets must be serving.
func (r *Report) Judge(ctx context.Context, targets ...crew.Target) error {
	b := r.bank
	for _, t := range b.tellers {
		if len(t.log) == 0 {
			continue
		}
		x := t.log[len(t.log)-1]
		for i := 0; x.outcome == indeterminate; i++ {
			if err := ctx.Err(); err != nil {
				return fmt.Errorf("teller %d could not resolve %v: %w", t.id, x, err)
			}
			t.resolveAt(targets[i%len(targets)], x)
		}
	}
	snapshots := b.snapshots
	var problems []string
	for _, at := range targets {
		ending, cancel := context.WithTimeout(ctx, finalCheckTimeout)
		for _, method := range readMethods {
			if err := retry(ending, "a "+method.name+" at "+at.Name, func(context.Context) error {
				s, err := b.takeSnapshot(at, method)
				if err == nil {
					snapshots = append(snapshots, s)
				}
				return err
			}); err != nil {
				problems = append(problems, "final check: "+err.Error())
			}
		}
		b.checkShifts(at, readMethods[0])
		if err := b.Touch(ending, at); err != nil {
			problems = append(problems, "final check: "+err.Error())
		}
		cancel()
	}
	problems = slices.Concat(truncate(problems), truncate(b.Wrong()), truncate(b.newChecker().checkAll(snapshots)))
	if len(problems) > 0 {
		return errors.New(strings.Join(problems, "\n"))
	}
	return nil
}

// Touch rewrites every existing account and checks that the others are absent, in one transaction at one
// target. It retries until the transaction succeeds, and returns an error if ctx ends first.
func (b *Bank) Touch(ctx context.Context, at crew.Target) error {
	return retry(ctx, "a transaction of all accounts at "+at.Name, func(ctx context.Context) error { return b.touch(ctx, at) })
}

// retry calls do until it succeeds or ctx ends.
func retry(ctx context.Context, what string, do func(context.Context) error) error {
	for {
		err := do(ctx)
		if err == nil {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("%s: %w; last error: %w", what, ctx.Err(), err)
		case <-time.After(retryPause):
		}
	}
}

func (b *Bank) touch(ctx context.Context, at crew.Target) error {
	ctx, cancel := context.WithTimeout(ctx, b.cfg.Timeout)
	defer cancel()
	page, err := at.Backend.List(ctx, backend.ListQuery{Prefix: bankPrefix, Values: true})
	if err != nil {
		return err
	}
	existing := map[string]*backend.Entry{}
	for _, e := range entriesOf(page) {
		existing[e.Key] = e
	}
	var ops []backend.TxnOp
	for _, name := range b.names {
		op := backend.TxnOp{Verb: backend.VerbCheckNotExists, Key: name}
		if e := existing[name]; e != nil {
			op = backend.TxnOp{Verb: backend.VerbCAS, Key: name, Value: e.Value, Index: e.ModifyIndex}
		}
		ops = append(ops, op)
	}
	_, err = transactional(at).Txn(ctx, ops)
	return err
}
