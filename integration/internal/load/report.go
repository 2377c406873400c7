package load

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/integration/internal/crew"
	"github.com/chord-plugin/chord-plugin/internal/harness/judge"
)

// Report holds the results of a run.
type Report struct {
	// Operations is the clients' history, in order of completion.
	Operations []judge.Operation
	// Members are the names of the targets.
	Members []string
	// Ended is when Stop was called.
	Ended time.Duration
	// Lists are the successful listings.
	Lists []List
	// Wrong describes the violations seen during the run.
	Wrong []string

	load *Load
}

// List is a successful listing.
type List struct {
	Member string
	Took   time.Duration
}

// SlowestList returns the highest latency of a listing at the given members.
func (r *Report) SlowestList(members ...string) (slowest time.Duration) {
	for _, l := range r.Lists {
		if slices.Contains(members, l.Member) {
			slowest = max(slowest, l.Took)
		}
	}
	return slowest
}

// Gap is an interval in which no write at a member succeeded.
type Gap struct {
	Member     string
	Begin, End time.Duration
}

// Length returns the duration of the gap.
func (g Gap) Length() time.Duration { return g.End - g.Begin }

// String returns the gap's length and member.
func (g Gap) String() string {
	return fmt.Sprintf("%d ms at %s", g.Length().Milliseconds(), g.Member)
}

// Gap returns the longest interval between consecutive successful writes at a member, between from and to.
// The two bounds count as writes.
func (r *Report) Gap(member string, from, to time.Duration) Gap {
	longest, last := Gap{Member: member, Begin: from, End: from}, from
	note := func(at time.Duration) {
		if at-last > longest.Length() {
			longest.Begin, longest.End = last, at
		}
		last = at
	}
	for _, o := range r.Operations {
		if o.Member == member && isWrite(o) && o.Return >= from && o.Return <= to {
			note(o.Return)
		}
	}
	note(to)
	return longest
}

// isWrite reports whether o is a successful write.
func isWrite(o judge.Operation) bool { return o.Outcome == judge.Done && o.Kind != judge.Get }

// Writes counts the successful writes at a member between from and to.
func (r *Report) Writes(member string, from, to time.Duration) int {
	n := 0
	for _, o := range r.Operations {
		if o.Member == member && isWrite(o) && o.Return >= from && o.Return <= to {
			n++
		}
	}
	return n
}

// WritesBegun counts the successful writes at a member that began between from and to.
func (r *Report) WritesBegun(member string, from, to time.Duration) int {
	n := 0
	for _, o := range r.Operations {
		if o.Member == member && isWrite(o) && o.Call >= from && o.Return <= to {
			n++
		}
	}
	return n
}

// Slowest returns the successful operation with the highest latency at the given members.
func (r *Report) Slowest(members ...string) (slowest judge.Operation) {
	for _, o := range r.Operations {
		if o.Outcome == judge.Done && slices.Contains(members, o.Member) && o.Return-o.Call > slowest.Return-slowest.Call {
			slowest = o
		}
	}
	return slowest
}

// String summarizes the operations by outcome.
func (r *Report) String() string {
	count := map[judge.Outcome]int{}
	for _, o := range r.Operations {
		count[o.Outcome]++
	}
	return fmt.Sprintf("%d operations in %.1f s: %d done, %d refused, %d unknown, %d failed; %d lists",
		len(r.Operations), r.Ended.Seconds(), count[judge.Done], count[judge.Refused], count[judge.Unknown], count[judge.Nothing], len(r.Lists))
}

// Acknowledged counts the ledger keys that were written and not deleted.
func (r *Report) Acknowledged() int { return r.count(written) }

// Deleted counts the ledger keys whose deletion was acknowledged.
func (r *Report) Deleted() int { return r.count(deleted) }

func (r *Report) count(state entryState) (n int) {
	for _, e := range r.load.ledger.snapshot() {
		if e.state == state {
			n++
		}
	}
	return n
}

const (
	// readers is the concurrency of the final reads.
	readers = 8
	// maxProblems is the maximum number of violations of one kind that Judge reports.
	maxProblems = 10
)

// Judge reads back every key, the shared ones at each of the given targets. It returns an error if an
// acknowledged write is lost, the history is not linearizable, or an operation failed unexpectedly. All
// given targets must be serving.
func (r *Report) Judge(ctx context.Context, targets ...crew.Target) error {
	var problems []string
	ledger := r.load.ledger.snapshot()
	reads := make(chan judge.Operation)
	ops := slices.Clone(r.Operations)
	var mu sync.Mutex
	var wg sync.WaitGroup
	for i := range readers {
		wg.Go(func() {
			for o := range reads {
				o.Client = len(r.load.Targets())*r.load.cfg.Clients + i
				err := r.readBack(ctx, targets, &o)
				mu.Lock()
				ops = append(ops, o)
				want := ledger[o.Key]
				switch {
				case err != nil:
					problems = append(problems, fmt.Sprintf("read %q back at %s: %v", o.Key, o.Member, err))
				case want.state == deleted && o.Value != "":
					problems = append(problems, fmt.Sprintf("RESURRECTED: the deletion of %q was acknowledged at %v, but the key holds %q at %s", o.Key, want.at, o.Value, o.Member))
				case want.state == written && o.Value != want.value:
					problems = append(problems, fmt.Sprintf("LOST: %q was acknowledged at %v as %q, but holds %q at %s", o.Key, want.at, want.value, o.Value, o.Member))
				}
				mu.Unlock()
			}
		})
	}
	n := 0
	for key := range ledger {
		reads <- judge.Operation{Kind: judge.Get, Key: key, Member: targets[n%len(targets)].Name}
		n++
	}
	for generation := range r.load.generationsUntil(r.Ended) {
		for key := range r.load.cfg.Keys {
			for _, t := range targets {
				reads <- judge.Operation{Kind: judge.Get, Key: r.load.sharedKey(generation, key), Member: t.Name}
			}
		}
	}
	close(reads)
	wg.Wait()
	problems = append(problems, r.Wrong...)
	if over := len(problems) - maxProblems; over > 0 {
		problems = append(problems[:maxProblems], fmt.Sprintf("and %d more", over))
	}
	if err := judge.Check(ops); err != nil {
		problems = append(problems, err.Error())
	}
	if len(problems) > 0 {
		return fmt.Errorf("%s", strings.Join(problems, "\n"))
	}
	return nil
}

// readBack reads o.Key at the target o.Member.
func (r *Report) readBack(ctx context.Context, targets []crew.Target, o *judge.Operation) error {
	i := slices.IndexFunc(targets, func(t crew.Target) bool { return t.Name == o.Member })
	ctx, cancel := context.WithTimeout(ctx, r.load.cfg.Timeout)
	defer cancel()
	o.Call = r.load.Now()
	e, err := targets[i].Backend.Get(ctx, o.Key, backend.GetOptions{})
	o.Return, o.Outcome = r.load.Now(), judge.Done
	if err != nil {
		o.Outcome, o.Err = judge.Nothing, err.Error()
		return err
	}
	if e != nil {
		o.Value, o.Index = string(e.Value), e.ModifyIndex
	}
	return nil
}
