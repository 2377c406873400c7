package vote

// rule identifies a safety rule of the protocol. A build with the tag "mutation" can disable one (see
// rules_mutation.go) to check that the simulation notices. The rules for single keys are in package register.
type rule uint8

const (
	// A vote survives a restart, because the caller may have been told that the transaction committed.
	ruleDurable rule = iota
	// No two transactions have the same ballot, or the votes for one would count for the other.
	ruleUniqueBallot
	// The coordinator commits without a status only if all members voted. Otherwise a majority without the
	// coordinator could not tell that it had committed.
	ruleUnanimous
	// The coordinator aborts without a status only if no majority can vote. Otherwise a member that settles
	// the vote could commit it.
	ruleNoMajority
	// A member that says that it has not voted never will.
	ruleNever
	// A member that has applied the bundle says so.
	ruleApplied
	// The status is deleted only after every member that may have voted has closed its vote.
	ruleKeepStatus
	// A member that settles a vote uses ballots above the one that is reserved for the coordinator.
	ruleAboveCoordinator
	// Members vote only in the bundle's epoch, because the copy of a ring change may have passed them.
	ruleEpoch
	// A barrier waits for the open votes.
	ruleBarrier
	// A barrier fails if the member has left the caller's epoch, because it may have dropped a committed vote.
	ruleBarrierEpoch
	// A member is suspended only once it has no open vote, and it refuses new ones until it resumes.
	ruleSuspend
	// A ring change that is in progress or was rolled back keeps the votes, which may have committed.
	ruleKeepVotes
	// A forced removal commits a vote that may have been unanimous.
	ruleForcedCommit
	// A forced removal aborts a vote that a surviving member does not have, unless there is proof of a commit.
	ruleForcedAbort
	// A quorum is a majority of the owners of every key, and not of the vote's members.
	ruleEveryKey
	// A member that commits its part of a bundle keeps a receipt, because its cells may soon be overwritten.
	ruleReceipt
	// A receipt is discarded only after the voters have closed their votes.
	ruleKeepReceipt
	// In a forced removal, only the survivors' positions close a vote with a scope.
	ruleForcedAlone
	// Each part of a bundle has all of its fences, because the coordinator may have missed a newer one.
	rulePartFences
	// A poll reports a vote as closed only once that is durable. Otherwise a restart could reopen the vote after
	// the receipts are gone.
	rulePollDurable
	// A barrier also waits for a vote that is closed, until that is durable. The store shows nothing of a lazy close.
	ruleBarrierDurable
	// A request does not share a vote with an earlier one that writes a key that it has read.
	rulePartyReads
	// Only requests with the same fences share a vote.
	rulePartyFences
	// The coordinator reserves a stamp for each write that a later one in the same vote replaces.
	rulePartyIndexes
)
