package ringsim

// rule identifies a protocol rule that the simulated nodes implement themselves. A build with the tag
// "mutation" can disable it; see rules_mutation.go.
type rule uint8

const (
	// In a joint epoch, a quorum is a majority of Old and a majority of New. Otherwise the two sides could
	// decide differently.
	ruleJoint rule = iota
	// Old members leave the previous epoch before copying starts and before the change ends. Otherwise old
	// quorums could still choose values.
	ruleFence
	// A member acknowledges a fence only once it is durable. Otherwise a restart could lose it.
	ruleFenceDurable
	// A joining member receives the fence table before any cells. Otherwise it could accept writes from
	// former lock holders.
	ruleFenceJoin
	// A member waits for its open votes before it answers a listing's scan or its question about changes.
	// Otherwise the listing could miss a committed transaction.
	ruleScanBarrier
	ruleChangesBarrier
	// A member waits for its open votes before it confirms a fence. Otherwise a former lock holder's vote could
	// commit afterward.
	ruleFenceBarrier
	// In a joint epoch, a member waits for its open votes before it serves a copy and before it starts its own.
	// Otherwise the new owners could miss a committed transaction.
	ruleSourceBarrier
	ruleCopierBarrier
	// A member suspends its votes before it pauses for a cut. Otherwise its view could miss a committed
	// transaction.
	ruleCutSuspends
	// A log entry is durable together with its cell. Otherwise a restart could hide a change from the feed.
	ruleLogDurable
	// A member also logs the cells that it copies. Otherwise the feed could miss a change that only members
	// that do not answer have accepted.
	ruleLogCopies
)
