//go:build mutation

package mirror

import "github.com/chord-plugin/chord-plugin/internal/protocol/mutation"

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
