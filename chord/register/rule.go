package register

// rule names a rule of the protocol. A build with the tag "mutation" can take one
// out (see rules_mutation.go), to see that the simulation notices; in all other
// builds every rule holds and the compiler removes the question.
type rule uint8

const (
	// A promise that leaves the bounded table raises the floor: else the acceptor takes what it promised to refuse.
	ruleEvictFloor rule = iota
	// After a restart all up to the durable mark counts as promised: promises themselves are not on the disk.
	ruleAmnesia
	// After a restart timestamps begin above the durable mark: no ballot may be issued twice.
	ruleReissue
	// A doubtful change is looked for in the lineage before it is applied again: else it may happen twice.
	ruleReapply
	// A read on which no quorum agrees makes its value chosen first: a later read could show an older one.
	ruleReadBack
	// A retry that now changes nothing still goes through Accept: its first try could surface later.
	ruleDeadShortcut
	// What was accepted counts as promised: else an older ballot overwrites a newer value.
	ruleAcceptedPromises
	// A forwarded change uses only ballots in its window: its origin stays above that when it takes the change back.
	ruleWindow
	// Answers of another epoch do not count: quorums of two epochs need not meet.
	ruleEpoch
	// A copied cell below the floor is not adopted: the floor stands for promises to refuse it.
	ruleMergeFloor
	// Who takes over keys also takes over promises: else a change that was prepared before surfaces after a newer one.
	ruleBound
	// Who forgets a tombstone goes on refusing what it refused: else the deleted value comes back.
	ruleForgetFloor
	// A doubtful change below what may have been forgotten ends as unknown: no lineage can tell any more.
	ruleForgetFate
	// A value made above what was forgotten says so: its lineage does not reach below that.
	ruleGone
	// The floor of a forgotten tombstone covers its stamp too, which may be above its ballot.
	ruleForgetStamp
	// A copied cell below an explicit promise is not adopted: the promise was to refuse it.
	ruleMergePromise
	// Nothing is forgotten in a joint epoch: a member that learns chosen cells there could bring it back.
	ruleForgetFinal
	// Who knows a fence refuses each Accept of an older write, also when another proposer repeats it.
	ruleFirstOnly
	// A write that a sealed fence shut out is not proposed again: nobody may see it.
	ruleDead
	// A fenced write carries the chosen cell that it replaced: a dead write may hide the only copy at its owner.
	ruleUndo
	// An identity round keeps the fence of a value: who knows a newer fence must be able to refuse it.
	ruleKeepTag
	// Nothing is built on a fenced value in doubt: it would be dead together with it.
	ruleSettleFirst
	// Changes with different fences share no round: one could be shut out with the other.
	ruleBatch
	// A value says that a fenced one may lie below it: else settling passes over a key whose owners differ.
	ruleWasTagged
	// Cells are not copied over or under a fenced value in doubt: a round decides first which of them counts.
	ruleAdoptDoubt
	// Settling marks the fence with its attempt, and does not take it off: the attempt may never be sealed.
	ruleSettleTag
	// Only the first change of a key that nobody else can know does without promises: others may have written.
	ruleFirst
	// Who missed the sealing of a fence has what it takes for dead confirmed: else it is lost if only this owner is left.
	ruleCertain
	// Once a node has sent a change by itself, a late answer counts only if a Pop took something: its own round may end otherwise.
	ruleLateNothing
	// What a value told of a doubtful change counts only for those that are built on it: it may never be chosen.
	ruleSighting
	// A doubtful change is looked for down to its first try, not its last: else it may happen twice.
	ruleFirstStamp
	// An operation of a term that is over is refused: else a restore that was overtaken goes on writing.
	ruleTermOver
	// Operations under way end with their term: else they begin again in the next one.
	ruleTermEnds
	// At the end of a term a proposer hands forwarded operations back: only their origin knows their term.
	ruleHandBack
	// A table ignores entries from before the previous drop: else a dropped fence comes back.
	ruleObsolete
	// While a fence is being dropped nothing is dead by it: an owner that is further may have accepted the write.
	ruleUndecided
	// Every promise tells of the latest drop: else a proposer that missed it takes a chosen write for dead.
	rulePromiseDrop
	// A drop raises the floor: else a write that a round took for dead is chosen afterwards.
	ruleDropFloor
)
