package pgsocket

// A rule is a condition that keeps a host's memory and the storage in agreement. A build with the tag "mutation" can
// disable one, and the test that mutation_test.go names must then fail.
type rule uint8

// Each comment says what goes wrong without the rule.
const (
	// refuseUnknown: a holder from before the agent's restart takes a new lock for the renewal of its own.
	refuseUnknown rule = iota
	// grantHeld: a host becomes active with a lock that is already lost.
	grantHeld
	// tellLoss: a holder goes on renewing a lock that the ring has given to another.
	tellLoss
	// checkHeld: OpenBao's check of a lost lock succeeds.
	checkHeld
	// expireSilent: a frozen holder keeps the lock forever.
	expireSilent
	// keepUsed: a stray request for the lock ends a term that is in use.
	keepUsed
	// holdUntilUnlock: a successor writes while a deposed host still serves from its cache.
	holdUntilUnlock
	// awaitStepDown: so does the successor of a host whose agent stops.
	awaitStepDown
	// abortTakeover: a host whose agent stops during its takeover seals itself.
	abortTakeover
	// needHangUp: the lock of a live host is released when its driver closes the last connection.
	needHangUp
	// spareDroppedTx: so it is when the driver drops a canceled transaction.
	spareDroppedTx
	// needLastConn: so it is when one of several connections breaks.
	needLastConn
	// oneHost: a second process ends the term of the first.
	oneHost
	// unsealWithLock: a server without ha_enabled serves beside the active one.
	unsealWithLock
	// stopLeases: a host that steps down while it loads its leases seals itself.
	stopLeases
	// stopLeasesLate: so does one that was paused until its claim had expired.
	stopLeasesLate
	// awaitStartup: so does one that was paused while it opened a connection.
	awaitStartup

	// killBeforeExpiry: a host whose agent hangs is active beside its successor.
	killBeforeExpiry
	// lengthenFirst: so is one that loses its short lock after a renewal that was answered early.
	lengthenFirst
	// lengthenLate: so is one whose next renewal waits for a connection of a full pool when its agent is cut off.
	lengthenLate
	// confirmAnswer: so is one whose agent is cut off just before that.
	confirmAnswer
	// keepUncertainShort: so is one whose agent does not know that it has a short lock.
	keepUncertainShort
	// tellBeforeRelease: so is one whose agent reaches the ring again just as it gives up.
	tellBeforeRelease
	// endLongLock: a former holder reads from its mirror although a standby has ended its lock.
	endLongLock
	// ownSessionOnly: a copy of a cluster's keys under another prefix ends the original's term.
	ownSessionOnly
	// spareTakeover: a pause of the machine kills the agent of a host that then seals itself.
	spareTakeover
	// spareIndispensable: it kills a member without which no server can be active.
	spareIndispensable

	// txTerm: a transaction from an earlier term commits in the current one.
	txTerm
	// sameTerm: so does one from before the first term.
	sameTerm
	// termHeld: a deposed host goes on writing.
	termHeld
	// unknownPast: so does a holder from before the agent's restart.
	unknownPast
	// awaitWrites: a write of the previous term gets the next term's fence.
	awaitWrites
	// prefixFence: the clusters in a ring fence each other off.
	prefixFence
	// limitBacklog: abandoned writes take memory without bound.
	limitBacklog
	// awaitBacklog: that bound fails a revocation, which the host then reports as done.
	awaitBacklog
	// tellBeforeFailure: so it does with one that has failed with its term, until it steps down.
	tellBeforeFailure

	// awaitReceipt: a host that stops waiting just before the answer arrives goes on without the write.
	awaitReceipt
	// checkDiscarded: so does one that closes the connection over the unread answer.
	checkDiscarded
	// checkCanceled: so does one whose request to cancel overtakes the write.
	checkCanceled
	// checkEarlyCancel: so does one that discards the answer by reading it.
	checkEarlyCancel
	// doubtLostCancel: so does one that discards it after its request to cancel was lost.
	doubtLostCancel
	// boundReceipt: so may one that neither reads the answer nor leaves.
	boundReceipt
	// checkLateCancel: a write is reverted although the host has its answer, and has canceled the next statement.
	checkLateCancel
	// probeDrain: a write is reverted although the host has waited for its answer.
	probeDrain
	// revertOnlyPgx: a write is reverted although another driver may report it as stored.
	revertOnlyPgx
	// deposeOtherDriver: another driver reads the answer, and reports the write as canceled.
	deposeOtherDriver
	// readAfterAnswer: a read misses a write whose answer the host has.
	readAfterAnswer
	// writeAfterAnswer: so does the view that decides whether the next write can be reverted.
	writeAfterAnswer

	// tellDiverged: a host is not told that the Store has ended its term.
	tellDiverged
	// refuseDiverged: until it steps down, OpenBao encrypts with a key that is not stored.
	refuseDiverged
	// storeApplied: a setting that the host already uses is not stored, because its client has left.
	storeApplied
	// keepApplied: such a setting is reverted.
	keepApplied
	// deposeUnstored: the host goes on with such a setting after its abandoned write has failed.
	deposeUnstored
	// deposeRefused: it does so after the ring has refused the commit.
	deposeRefused
	// deposeDropped: it does so after its driver has dropped the transaction.
	deposeDropped
	// storeNewKey: a client that hangs up while its request creates a transit key ends the term.
	storeNewKey
	// tellSecretFromSetting: a secret named config is taken for an engine's settings.
	tellSecretFromSetting
	// trustTransactions: secrets of OpenBao are taken for a database's password, or for the trim of a transit key.
	trustTransactions
	// keepRotation: OpenBao loses the root password that an engine has just set.
	keepRotation
	// keepTermOfRotation: a client that makes its secrets look like such an engine ends the term.
	keepTermOfRotation

	// askHolder: a standby caches a write that is then reverted.
	askHolder
	// recheckLock: so does one that believes that no server is active.
	recheckLock
	// relayAfterAnswer: a standby caches the old value of a key whose change has been announced.
	relayAfterAnswer
	// followTold: so does one that reads through the agent of a former active server.
	followTold
	// reloadAfterRestart: a standby keeps the identities that have changed while its agent was down.
	reloadAfterRestart

	// deposeAbandoned: a later Vault stops waiting for a write on storage "cockroachdb", and goes on without it.
	deposeAbandoned
	// deposeCanceled: so it does if it stops waiting just as the answer is sent.
	deposeCanceled
)
