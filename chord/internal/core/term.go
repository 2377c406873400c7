package core

import (
	"context"
	"sync/atomic"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/internal/base/phrase"
)

// Term is a run of epochs in which the ring serves hosts without interruption, or belongs to one restore.
// An operation is bound to its term through its context. Every read and write of a register, and every
// attempt of a listing, takes the term from there and fails once it is over.
//
// The ring's internal work is not bound, and cannot change a restored key: expiry deletes a key only at the
// index that it saw, and cleaning up after a session or a transaction touches only keys that refer to it.
type Term struct {
	// Epoch is the first epoch of the term that the node's shards entered; see register.Shard.Term.
	Epoch uint64
	// next is the configuration that ended the term, or nil.
	next atomic.Pointer[ring.Configuration]
}

type termKey struct{}

// Bind returns a context whose operations take effect only in t.
func (t *Term) Bind(ctx context.Context) context.Context {
	return context.WithValue(ctx, termKey{}, t)
}

// BindTerm waits until the node serves, and binds ctx to the current term unless it is bound
// already. It fails during a restore.
func (c *Core) BindTerm(ctx context.Context, key string) (context.Context, error) {
	st, err := c.WaitReady(ctx, key)
	if err == nil {
		err = CheckNotRestoring(st.Placement.Configuration())
	}
	if err != nil || TermOf(ctx) != nil {
		return ctx, err
	}
	return st.Term.Bind(ctx), nil
}

// TermOf returns the term that ctx is bound to, or nil.
func TermOf(ctx context.Context) *Term {
	t, _ := ctx.Value(termKey{}).(*Term)
	return t
}

// Number returns the number by which shards identify the term, or register.AnyTerm if t is nil.
func (t *Term) Number() uint64 {
	if t == nil {
		return register.AnyTerm
	}
	return t.Epoch
}

// End ends the term with the configuration that follows it.
func (t *Term) End(next *ring.Configuration) { t.next.Store(next) }

// Over reports whether the term has ended.
func (t *Term) Over() bool { return t != nil && t.next.Load() != nil }

// EndReason describes the event that ended the term.
func (t *Term) EndReason() string {
	if next := t.next.Load(); next != nil && next.Restoring == "" {
		return "the ring's configuration changed" // a restore ended, or this node skipped epochs
	}
	return "a restore of a snapshot " + phrase.RestoreTookOver
}

// Interrupted returns the error for an operation that had no effect because its term is over.
func (t *Term) Interrupted(key string) error {
	return backend.Errorf(backend.NotReady, key, "%s while the operation was in progress; "+phrase.NothingChanged+", try again", t.EndReason())
}

// TranslateError corrects the error of a shard, which reports the end of a term as a missing quorum.
func (t *Term) TranslateError(key string, err error) error {
	if t.Over() && backend.CodeOf(err) == backend.NoQuorum {
		return t.Interrupted(key)
	}
	return err
}
