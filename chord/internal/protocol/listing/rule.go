package listing

// rule identifies a safety rule of the procedure. A build with the tag "mutation" can disable one (see
// rules_mutation.go) to check that the simulation notices.
type rule uint8

const (
	// The members that answer must cover the ring. Fewer could miss a key or its current value.
	ruleCovered rule = iota
	// A key is known only when a quorum of its owners holds the same cell. A single owner's cell may be
	// outdated, or may never be chosen.
	ruleAgreed
	// A key that has changed since the answers is not returned with its old value. Otherwise a listing
	// would mix several instants.
	ruleUnchanged
	// Members are in sync only if they have accepted the same ballots, not merely the same keys.
	ruleSameBallots
	// The near members answer before the witness is asked. Otherwise they may have received a cell only after
	// its instant.
	ruleNearBefore
	// The near members are asked for changes after the witness has answered. Otherwise they may have helped
	// to choose a newer cell before its instant.
	ruleNearAfter
	// Only one member of the quorum is asked just once. Two would answer at different instants.
	ruleOneWitness
	// A member with an open vote is no witness, because that transaction may have committed before its instant.
	ruleWitnessNoOpenVote
	// The instant of a witness applies only to a listing of one page. It reads each page at another instant.
	ruleInstantOnePage
	// A listing that finds intents asks all members for changes, because its instant is the one at which it
	// reads the statuses. A transaction may have placed more intents and committed by then.
	ruleInstantNoIntents
	// Cached answers are confirmed by a single request for changes only if it reports none. The members
	// report their changes at different instants.
	ruleCacheUnchanged
	// A partly skipped group needs a scanned key that exists. Otherwise it would be missing although skipped
	// keys exist.
	ruleSampleExists
	// A tombstone stays cached while a member has accepted something newer, which it will not report again.
	ruleForgetNewest
	// The holders of keys are checked after the instant, because the end of a session changes no cell of its keys.
	ruleHoldersLive
)
