package fence

// rule identifies a safety rule of the procedure. A build with the tag "mutation" can disable one (see
// rules_mutation.go) to check that the simulation notices.
type rule uint8

const (
	// A fence is installed on members that cover the ring, not just on a majority, because every quorum of
	// owners must contain one that enforces it.
	ruleCovered rule = iota
	// The former holder's unfinished writes are settled before the seal. Otherwise they could surface, or
	// be lost, later.
	ruleSettle
	// Only members that installed the fence before it was sealed can vouch for the older writes that they
	// hold.
	ruleInstalledFirst
)
