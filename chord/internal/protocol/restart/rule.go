package restart

// rule identifies a safety rule of the procedure. A build with the tag "mutation" can disable one (see
// rules_mutation.go) to check that the simulation notices.
type rule uint8

const (
	// A directory is rejected if a later incarnation of its member has been seen. Otherwise the member
	// would retract what that incarnation promised and accepted.
	ruleBoot rule = iota
	// A directory is rejected if the member has announced higher marks, because a copy of a running member
	// starts with the expected start number.
	ruleMarks
	// A member counts in no quorum until enough members have reported what they have seen; see Enough.
	// Otherwise it could answer from a stale directory before the check.
	ruleEnough
	// A rejoining member announces its marks only to members that have answered. The others would mistake
	// the new marks for those of a later incarnation.
	ruleTell
)
