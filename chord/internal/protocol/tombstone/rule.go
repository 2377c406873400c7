package tombstone

// rule identifies a safety rule of the procedure. A build with the tag "mutation" can disable one (see
// rules_mutation.go) to check that the simulation notices.
type rule uint8

const (
	// Every owner must hold a tombstone before any owner forgets it. An owner that still has the previous
	// value would bring it back.
	ruleAll rule = iota
	// An owner answers for each tombstone separately.
	ruleEach
	// All answers must come from the epoch whose owners were asked, because the next epoch may have other
	// owners.
	ruleEpoch
	// An owner that was sent a tombstone must confirm that it holds it, because a promise may have kept it
	// from adopting the tombstone.
	ruleAskAgain
)
