package mirror

// A Rule is a condition that views rely on. A build with the tag "mutation" can disable one, and the simulation
// of hosts must then fail. Package hosting implements those that concern the lock or the outcomes of
// writes.
type Rule uint8

// Each comment says what goes wrong without the rule.
const (
	// CursorFirst: a key that changes behind the scan is never named.
	CursorFirst Rule = iota
	// Rescan: the changes that the feed has lost are never read.
	Rescan
	// Complete: a round ends when only half of a transaction has been named.
	Complete
	// Quiet: a standby publishes a draft whose keys were read before and after a transaction.
	Quiet
	// MarkFirst: a write during the round is neither in the draft nor replayed.
	MarkFirst
	// PlusTwo: the draft has half of a write that began while the next segment was being stored.
	PlusTwo
	// Drain: the draft has half of a write whose acknowledgment is late.
	Drain
	// NoGap: a replay skips the writes of a missing segment.
	NoGap
	// SameHolder: the draft has half of a successor's write.
	SameHolder
	// KeepDraft: a replayed write hides a newer foreign one, which is not named again.
	KeepDraft
	// Through: a read misses the server's own write.
	Through
	// Overlap: a round undoes the server's own write, or shows half of it.
	Overlap
	// OrderWrites: two writes of a key enter the draft in the wrong order.
	OrderWrites
	// OrderReads: a commit misses a write to what it has read or listed.
	OrderReads
	// Floor: a direct read returns a newer value than the view that follows it.
	Floor
	// Hold: direct reads keep a busy holder from ever getting a view.
	Hold
	// Age: a standby that was paused in a round serves old data as new.
	Age
	// TellAfter: the host reloads a changed key from the old view.
	TellAfter
	// TellDirect: the host keeps a key that it read directly, and that no view has had.
	TellDirect
	// Barrier: the new active server has its predecessor's old values in its cache.
	Barrier
	// FenceFirst: the predecessor's last write is missing from the holder's view.
	FenceFirst
	// Lease: a holder that was paused reads its view after a successor has written.
	Lease
	// Settle: a write with an unknown outcome takes effect, and the host's cache misses it.
	Settle
	// Detach: so does a write whose caller has given up.
	Detach

	// RuleCount is the number of rules.
	RuleCount
)
