package session

// rule identifies a safety rule of this package. A build with the tag "mutation" can disable one (see
// rules_mutation.go) to check that the simulation notices. In all other builds every rule holds, and the
// compiler removes the checks.
type rule uint8

const (
	// An owner measures a lifetime on its own clock, from when it observed the register, because timestamps
	// come from other clocks.
	ruleOwnClock rule = iota
	// A lifetime starts over with each change to the register, which includes renewals.
	ruleSameIndex
	// An owner waits 1/64 longer than the lifetime, because clocks run at different rates.
	ruleSlack
	// Expiry is conditional on the observed index, so that a renewal in flight wins.
	ruleOnlyIf
	// An ended session is deleted only after its keys are released. Otherwise they would refer to a session
	// that does not exist.
	ruleSweepFirst
)
