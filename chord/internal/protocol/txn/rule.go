package txn

// rule identifies a safety rule of the protocol. A build with the tag "mutation" can disable one (see
// rules_mutation.go) to check that the simulation notices. In all other builds every rule holds, and the
// compiler removes the checks.
type rule uint8

const (
	// The status is created before the first intent, so an intent without a status belongs to a finished
	// transaction.
	ruleCreateFirst rule = iota
	// Reads are validated before the commit, because another transaction may have changed the keys.
	ruleValidate
	// The status is deleted only after the last intent is resolved, because an intent without a status
	// counts as aborted.
	ruleForgetLast
	// Listings are validated too, because keys may have been added to them (phantoms).
	ruleListCheck
	// Another transaction's intent on a key that was read is resolved before the commit. Otherwise both
	// could commit (write skew).
	ruleOthersIntents
	// After all members have answered, a listing checks that its keys have not changed. Otherwise it would
	// not show a single instant.
	ruleSecondPass
	// A listing reads the statuses of intents before that check. Otherwise it could show half of a commit
	// that came in between.
	ruleStatusBefore
	// A reader of an old value nudges the pending transaction, which must validate again because it is
	// ordered after that reader.
	ruleNudge
	// A key whose intent has no status is read again, because the intent may have been applied in the
	// meantime.
	ruleAbsentAgain
	// A listing reads each status once for all keys. Otherwise one transaction could count as both pending
	// and committed.
	ruleStatusOnce
	// Intents are applied only after the commit, because an aborted transaction must leave no trace.
	ruleApplyAfter
	// A listing that finds several transactions reads their statuses twice, because one could commit
	// between the reads.
	ruleOneMoment
	// An indeterminate Place is not repeated, because the first could arrive late and be applied a second
	// time.
	rulePlaceOnce
	// A reader releases the key of an ended session before returning it, so that all readers observe the
	// end at the same time.
	ruleHolderLives
	// A listing also releases the keys of ended sessions before returning them.
	ruleListHolders
	// A change to a held key first checks that the session is live. Otherwise it could be lost with the
	// keys of an ended session.
	ruleAlive
	// The sessions that a transaction depends on are checked again at the commit, because one may have
	// ended.
	ruleSessionAtCommit
	// A key cannot be locked during the lock delay of its last holder, which may not yet know that it has
	// lost the lock.
	ruleLockDelay
	// The lock delay also applies to a deleted key.
	ruleLockTombstone
	// A key that gained an intent during a listing counts as unchanged only if that transaction is still
	// pending.
	ruleMovedPending
	// A key that lost its intent during a listing counts as unchanged only if the transaction was pending
	// at the listing's instant.
	ruleMovedFrozen
	// A transaction that writes several keys validates if a session holds one of them, because the
	// session's end changes that key without a write.
	ruleHeldRead
	// Part registers are written before the intents. Otherwise no node could clean up after a dead
	// coordinator.
	rulePartsFirst
	// A part register is deleted only after its intents are resolved, for the same reason.
	rulePartLast
	// A transaction whose coordinator sends heartbeats is not aborted for its age, because large
	// transactions are slow.
	ruleSignsOfLife
	// Nudges do not count as heartbeats. Otherwise readers would keep the transaction of a dead coordinator
	// alive.
	ruleNudgeNoLife
	// Validation must finish before tombstones can be collected. Otherwise a key that was created and
	// deleted in the meantime would leave no trace.
	ruleMemory
	// A commit carries the fence of every lock that it was written under, because the holder may have lost
	// only one of them.
	ruleEachFence
	// A vote checks the keys that were only read, because they may have changed.
	ruleVoteReads
	// A vote checks the sessions that the transaction depends on, because one may have ended.
	ruleVoteSessions
	// A vote carries the transaction's fences, because the lock may have been lost.
	ruleVoteFences
	// A condition that fails on this member's own values is evaluated again on real reads, because the member
	// may be behind.
	rulePeekedFault
	// A vote checks that a value that was peeked at is the result of the same write, because a value that is
	// never chosen can have the stamp of the one that is.
	rulePeekedWrite
	// A vote checks the session of a lock's former holder, because this member may not know of its lock
	// delay.
	rulePeekedDelay
	// A listed folder is validated, because its last key may have been deleted.
	ruleFolderProof
	// A key proves its folder only if no other transaction is about to delete it.
	ruleFolderIntent
	// A key that was deleted and created again proves nothing, because its folder may have been empty in between.
	ruleFolderCreate
	// A folder in which the transaction has deleted keys is listed by itself, because those may be its proofs.
	ruleFolderDeletes
)
