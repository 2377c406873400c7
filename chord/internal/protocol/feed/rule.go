package feed

// rule identifies a safety rule of the feed. A build with the tag "mutation" can disable one (see
// rules_mutation.go) to check that the simulation notices.
type rule uint8

const (
	// A call is complete only if the members whose logs it has read cover the ring. Fewer could all have
	// missed a change.
	ruleCovered rule = iota
	// A position passes an entry only once that is settled. Otherwise the entry could be chosen after its key
	// was reported, by a quorum whose other members do not answer the next call.
	ruleSettle
	// A position passes the intent of a pending transaction only if the cursor records the transaction. Its
	// commit changes no cell.
	ruleIntent
	// The keys of a recorded transaction are reported when it has committed, because its coordinator may never
	// apply the intents.
	ruleCommitted
	// A member reports the end of its log only once the votes that it had open are closed, because those
	// transactions may have been acknowledged.
	ruleAwaitVotes
	// A member whose log no longer reaches back to the position does not count.
	ruleTrimmed
	// A position is void in a log that has another history, although that log uses the same numbers.
	ruleLogIdentity
	// A member gets a position only once all of its cells are settled. Its log will not show them again.
	ruleAdmitScan
	// An admitted member counts only after a call that was complete without it. Its cells were not reported.
	ruleAdmitLater
	// A complete call also reports the entries that it cannot pass, if they may be chosen.
	ruleReportAll
	// An entry is left out as already reported only if the member whose cell shows that has no entry for the
	// key ahead of its position.
	ruleReportedBefore
	// Members answer only in the caller's epoch. In a later one, other members may own the keys.
	ruleEpoch
	// The members that count intersect the quorums of every final configuration since the cursor's epoch. A
	// collected tombstone is only in the logs of the members that owned the key then.
	rulePastEpochs
	// A restore or a forced removal ends a cursor, because keys can vanish without an entry in any log.
	ruleInterrupted
	// A reported key has a value only if a quorum has its ballot. Otherwise it may never be chosen.
	ruleValueQuorum
	// Only logs that were read to their ends count for that quorum. The others may have newer entries.
	ruleValueEnded
	// A cell with an intent has no value, because its transaction may have committed.
	ruleValueIntent
)
