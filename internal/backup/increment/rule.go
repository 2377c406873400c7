package increment

// rule identifies a safety rule of the procedure. A build with the tag "mutation" can disable one (see
// rules_mutation.go) to check that a test notices.
type rule uint8

const (
	// All values come from one cut. Otherwise an increment could hold half of a transaction.
	ruleOneCut rule = iota
	// The feed is read again after the cut. Otherwise an increment could hold a write without an earlier one.
	ruleReadAgain
	// The next mark is from before the cut. Otherwise a write just after the cut would never be saved.
	ruleEarlyMark
	// The feed is read again after a commit has been decided. Otherwise its other keys could be missing.
	ruleLateCommit
)
