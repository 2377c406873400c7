package backend

import (
	"context"
	"time"
)

// unstoredIndex is the index of an entry that only a batch has seen.
const unstoredIndex = MaxToken + 1

// A ticket connects one attempt of a caller with its batch. The batch sends an entry, the caller answers with a proposal
// or closes that channel, and the batch sends a verdict. No send blocks.
type ticket struct {
	patience time.Duration
	// readsBefore counts the line's reads that began before the call did.
	readsBefore uint64
	// isCurrent is set before the entry is sent, if the entry is known to have been the stored one during the call.
	isCurrent bool

	entry    chan *Entry
	proposal chan proposal
	verdict  chan verdict
}

func newTicket(patience time.Duration, readsBefore uint64) *ticket {
	return &ticket{
		patience: patience, readsBefore: readsBefore,
		entry: make(chan *Entry, 1), proposal: make(chan proposal, 1), verdict: make(chan verdict, 1),
	}
}

// A proposal is the result of a caller's function.
type proposal struct {
	// refused means that the function has returned an error, and the other fields are zero.
	refused bool
	// ctx ends when the caller stops waiting for the verdict.
	ctx   context.Context
	value []byte
	opts  PutOptions
}

// A verdict ends an attempt.
type verdict struct {
	kind verdictKind
	err  error
}

type verdictKind int

const (
	// final ends the call.
	final verdictKind = iota
	tryAgain
	// tryAlone follows an error that may be another caller's fault.
	tryAlone
	// tooSlow means that the batch went on without the proposal.
	tooSlow
)

// A batch applies the functions of several callers to one entry, and stores the last result with a compare-and-set. It
// holds the turn of its line.
type batch struct {
	store Backend
	key   string
	line  *line
	// readNumber counts the line's reads up to that of this batch, which began at readAt. It is 0 without a read.
	readNumber uint64
	readAt     time.Time
	// storedIndex is the modify index that the write requires, and entry the result of the proposals so far.
	storedIndex uint64
	entry       *Entry

	writers, refusers []*ticket
	// contexts belong to the writers, and opts combines their options.
	contexts []context.Context
	opts     PutOptions
}

// read reads the key, and waits out an outage.
func (b *batch) read(ctx context.Context) (err error) {
	b.readNumber, b.readAt = b.line.reads.Add(1), time.Now()
	b.entry, err = getPatiently(ctx, b.store, b.key)
	return err
}

// run serves the first ticket and those that wait, and then gives the turn back. Each step ends with the contexts or the
// patience of the callers, so run does not outlast them for long.
func (b *batch) run(first *ticket, others <-chan *ticket) {
	if b.entry != nil {
		b.storedIndex = b.entry.ModifyIndex
	}
	collecting := time.Now()
	b.collect(first)
	// The longer a batch collects, the more likely another host comes first.
	for more := true; more && time.Since(collecting) < firstPatience; {
		select {
		case t := <-others:
			b.collect(t)
		default:
			more = false
		}
	}
	forWriters, forRefusers := b.write()
	<-b.line.turn
	for _, t := range b.writers {
		t.verdict <- forWriters
	}
	for _, t := range b.refusers {
		t.verdict <- forRefusers
	}
}

// collect has one caller apply its function.
func (b *batch) collect(t *ticket) {
	t.isCurrent = len(b.writers) == 0 && t.readsBefore < b.readNumber
	t.entry <- b.entry.Clone()
	ticker := time.NewTicker(t.patience)
	defer ticker.Stop()
	for {
		select {
		case p, ok := <-t.proposal:
			if ok {
				b.add(t, p)
			}
			return
		case <-ticker.C:
			if len(b.writers)+len(b.refusers) > 0 || b.line.waiting.Load() > 0 {
				t.verdict <- verdict{kind: tooSlow}
				return
			}
		}
	}
}

func (b *batch) add(t *ticket, p proposal) {
	if p.refused {
		b.refusers = append(b.refusers, t)
		return
	}
	p.opts.MayKeepIndex = p.opts.MayKeepIndex && (len(b.writers) == 0 || b.opts.MayKeepIndex)
	b.writers, b.contexts, b.opts = append(b.writers, t), append(b.contexts, p.ctx), p.opts
	if b.entry == nil {
		b.entry = &Entry{Key: b.key, CreateIndex: unstoredIndex}
	}
	b.entry.Value, b.entry.Flags, b.entry.ExpiresAfter = p.value, p.opts.Flags, p.opts.ExpiresAfter
	b.entry.ModifyIndex = unstoredIndex
}

// write stores the entry. A refusal stands only if that succeeds, because the entry that it saw may otherwise never have
// been the key's during its call.
func (b *batch) write() (forWriters, forRefusers verdict) {
	again := verdict{kind: tryAgain}
	if len(b.writers) == 0 {
		return again, again
	}
	ctx, cancel := untilAllEnd(b.contexts)
	defer cancel()
	b.opts.If = IfIndex(b.storedIndex)
	index, err := b.store.Put(ctx, b.key, b.entry.Value, b.opts)
	if b.readNumber > 0 {
		b.line.pace.noteRound(b.storedIndex, time.Since(b.readAt))
	}
	switch {
	case err == nil:
		b.entry.ModifyIndex, b.entry.CreateIndex = index, min(b.entry.CreateIndex, index)
		b.line.pace.noteWritten(b.entry)
		return verdict{kind: final}, verdict{kind: final}
	case isTemporary(err):
		b.line.pace.noteFailure(err)
		return verdict{tryAgain, err}, again
	case CodeOf(err) == UnknownOutcome || len(b.writers) == 1:
		return verdict{final, err}, again
	}
	return verdict{kind: tryAlone}, again
}

// untilAllEnd returns a context with the values of the first that ends once all have ended.
func untilAllEnd(all []context.Context) (context.Context, context.CancelFunc) {
	if len(all) == 1 {
		return all[0], func() {}
	}
	joint, cancel := context.WithCancel(context.WithoutCancel(all[0]))
	go func() {
		defer cancel()
		for _, ctx := range all {
			select {
			case <-ctx.Done():
			case <-joint.Done():
				return
			}
		}
	}()
	return joint, cancel
}
