package transfer

// rule identifies a safety rule of the procedure. A build with the tag "mutation" can disable one (see
// rules_mutation.go) to check that the simulation notices.
type rule uint8

const (
	// A member copies the keys that it will own before the change ends.
	ruleCopy rule = iota
	// Each range needs answers from members that cover Old. Fewer could miss the majority that holds a
	// key's newest cell.
	ruleCovered
	// A cell counts as chosen only if a majority holds it. Storing a minority's cell below a later promise
	// could bring back a write that never took effect.
	ruleHeld
	// A member settles the writes that it considers dead before New alone decides. The few owners that
	// accepted such a write could be a majority of New.
	ruleNothingDead
)
