//go:build mutation

package mirror

import (
	"context"

	"github.com/chord-plugin/chord-plugin/internal/base/mutation"
)

var ruleNames = [RuleCount]string{
	CursorFirst: "cursor-first", Rescan: "rescan", Complete: "complete", Quiet: "quiet", MarkFirst: "mark-first",
	PlusTwo: "plus-two", Drain: "drain", NoGap: "no-gap", SameHolder: "same-holder", KeepDraft: "keep-draft",
	Through: "through", Overlap: "overlap", OrderWrites: "order-writes", OrderReads: "order-reads", Floor: "floor",
	Hold: "hold", Age: "age", TellAfter: "tell-after", TellDirect: "tell-direct", Barrier: "barrier",
	FenceFirst: "fence-first", Lease: "lease", Settle: "settle", Detach: "detach",
}

// Rules lists the rules that can be disabled.
var Rules = mutation.New(ruleNames[:]...)

// Holds reports whether a rule is enabled.
func Holds(r Rule) bool { return Rules.Holds(int(r)) }

// breakTellAfter names a standby's changed keys before its view has them, if TellAfter is disabled.
func (c *copier) breakTellAfter(ctx context.Context, r *round, replayed []Change) {
	if Holds(TellAfter) || r.duty != standby {
		return
	}
	c.mu.Lock()
	c.unpublished.add(replayed, r.number)
	keys, _ := c.unpublished.take(r.number)
	c.mu.Unlock()
	r.listener.Changed(ctx, keys)
	pause(ctx, standbyPause, nil)
}

// breakKeepDraft applies replayed changes to the draft, if KeepDraft is disabled.
func (c *copier) breakKeepDraft(replayed []Change) {
	if Holds(KeepDraft) {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.apply(replayed)
}
