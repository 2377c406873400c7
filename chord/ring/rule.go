package ring

// rule identifies a rule of placement or quorums. A build with the tag "mutation" can disable one (see
// rules_mutation.go) to check that the simulation notices.
type rule uint8

const (
	// No zone holds more than f owners of a key. Otherwise a key could lose its quorum with one zone, and
	// members that cover a side could miss its latest value.
	ruleZoneCap rule = iota
	// The missing members of one zone weigh at most f. Otherwise the loss of a larger zone would stop every
	// procedure that needs Covers.
	ruleZoneWeight
	// Up to that limit, each missing member counts. Otherwise the missing members of two zones could be a
	// majority of a key's owners.
	ruleMemberWeight
	// In a joint configuration, a quorum is a majority of Old and a majority of New. Otherwise the two sides
	// could decide differently.
	ruleJoint
)
