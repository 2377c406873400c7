package restore

// rule identifies a safety rule of the procedure. A build with the tag "mutation" can disable one (see
// rules_mutation.go) to check that the simulation notices.
type rule uint8

const (
	// A restore changes the configuration only during its own term. Otherwise a superseded restore could
	// take the ring back, or open it half filled.
	ruleOwner rule = iota
	// The ring counts as empty only if it is still empty after it has stopped. Otherwise an acknowledged
	// write could be lost.
	ruleCheckStopped
	// A restore that takes over from one that was only checking checks again, because no operator has
	// agreed to lose keys.
	ruleCheckAgain
	// Cells that only individual members hold are overwritten. Otherwise an interrupted write could surface
	// after the restore.
	ruleLeftovers
	// Fences are raised. Otherwise a lock holder from before the restore could write after it.
	ruleFences
)
