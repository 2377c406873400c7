package cut

// rule identifies a safety rule of the procedure. A build with the tag "mutation" can disable one (see
// rules_mutation.go) to check that the simulation notices.
type rule uint8

const (
	// A view counts only if its member stayed paused until all members had paused. Otherwise the views
	// could show different instants.
	rulePaused rule = iota
	// The members with views must cover the ring. Fewer could miss a key or its value.
	ruleViews
	// If the owners disagree, the key's later history decides whether a write counts. Otherwise the cut
	// could include a write that never took effect, or omit one that a reader saw.
	ruleLineage
	// Intents are resolved according to the statuses in the views. Otherwise the cut could contain part of
	// a transaction.
	ruleStatuses
	// An older cell counts only if no later write can have been chosen at the instant. Otherwise an
	// acknowledged write could be missing.
	ruleNoGap
	// A lineage that does not reach back to the instant decides nothing. Otherwise a rejected write could
	// be saved.
	ruleTooOld
	// A quorum agrees only if it holds the same ballot. Otherwise a write that lost to another could be
	// saved.
	ruleBallots
	// An empty history proves nothing once tombstones may have been collected. Otherwise a key that was
	// deleted after the instant could be missing.
	ruleForgotten
	// Keys that changed around the instant are decided immediately. Otherwise a snapshot could fail halfway
	// because a hot key's lineage has advanced.
	ruleRecent
	// No cut is taken in a configuration that belongs to a restore. Otherwise a partial restore could be
	// saved.
	ruleServing
)
