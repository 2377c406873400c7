package reconfig

// rule identifies a safety rule of the procedure. A build with the tag "mutation" can disable one (see
// rules_mutation.go) to check that the simulation notices.
type rule uint8

const (
	// Only a rollback is decided by Old alone. Completing a change needs both sides, or each side could
	// choose a different outcome.
	ruleUndoOnly rule = iota
	// A change ends only when enough members have entered it and copied their keys. Otherwise quorums of
	// New alone could miss values that Old has chosen.
	ruleEnough
	// A driver that finds an end in the register does not roll back with Old alone, because other members
	// may have entered that end.
	ruleBehind
	// A member has entered an epoch only when everything that it accepted before is durable. Otherwise a
	// member that copies from it could miss values that others already consider chosen.
	ruleFlush
	// A member drops the keys that it no longer owns before it moves on. Otherwise it could bring back old
	// cells when it owns those keys again.
	rulePurge
	// A forced change ends only when all survivors have finished copying, because each may hold the only
	// remaining copy of a key.
	ruleAllCopied
	// A member that forces a change first adopts the newest configuration of any live node. Otherwise it
	// and the members that have joined since would continue without each other.
	ruleUpToDate
	// A member of Old counts toward the end of a change only once it has left the previous epoch. Otherwise
	// quorums of that epoch could still choose values.
	ruleEntered
)

// floorRule identifies a rule by which a ring outlasts the starts and stops of an orchestrator; see floor.go. Without one,
// the ring loses its quorum or copies needlessly, and never gives a wrong answer. The simulation of whole nodes finds that.
type floorRule uint8

const (
	// A stopping member leaves if it can. Otherwise the ring fills up with members that never return.
	ruleStopLeaves floorRule = iota
	// A member with a disk keeps its place at the floor. Otherwise each restart copies its keys.
	ruleFloor
	// Members that stop together leave in one change. One at a time, they would outlast their grace.
	ruleTogether
	// A joiner replaces an absent member at once. Otherwise a quick rollout leaves too many of them.
	ruleReplace
	// A ring without a member to spare reaps at once. Otherwise the next kill takes its quorum.
	ruleReapAtOnce
	// A starting member is not ready while the ring is regaining a member to spare.
	ruleSpare
	// A stopping member waits for a change that needs it.
	ruleAwaitChange
	// A stopping member that the ring needs waits for joiners.
	ruleAwaitJoiner
	// A stopping member waits out a partition.
	ruleAwaitQuorum
)
