package hosting

// A rule is a condition that keeps a host's memory and the storage in agreement. A build with the tag "mutation" can
// disable one, and the test that internal/host/pgsocket/mutation_test.go names must then fail. Package mirror has the rules
// that views rely on.
type rule uint8

// Each comment says what goes wrong without the rule.
const (
	// revertMissed: a host on the socket goes on without a write that it has stopped waiting for.
	revertMissed rule = iota
	// deposeMissed: it does so if the write cannot be reverted.
	deposeMissed
	// orderTables: a client's second attempt is stored beside a first one that cannot be reverted.
	orderTables
	// revertWithLock: a late reversal undoes a write that a standby has read while no server was active.
	revertWithLock
	// retryReversal: an overloaded ring turns each abandoned write into a failover.
	retryReversal
	// checkReversal: the host goes on without a write whose reversal has failed.
	checkReversal
	// keepView: the host goes on with a reverted value, which it has read from the storage.
	keepView

	// keepShared: a write under core/ is reverted after a standby has read it.
	keepShared
	// keepRevocation: a revoked token becomes valid again.
	keepRevocation
	// deposeParent: the host's cache hides the revocation of a token with children.
	deposeParent
	// spareTokenUse: any client can end a term by hanging up.
	spareTokenUse
	// keepPassword: the storage loses the root password of a database.
	keepPassword
	// keepTrim: the policy of a transit key does not match its trimmed archive.
	keepTrim
	// deposeTrim: the host counts a transit key as trimmed, although its archive has been restored.
	deposeTrim

	// repeatRefused: a host reports success for a revocation that the storage has refused once.
	repeatRefused
	// endRefused: it does so if the storage keeps refusing it.
	endRefused
	// keepEssential: it does so under overload, and on an exhausted disk.
	keepEssential
	// sendEssential: it does so if its client has left before the write was sent.
	sendEssential
	// failNewData: any client can end a term by writing to a full disk.
	failNewData
	// spareOverload: a storage that sheds some of its load causes a failover.
	spareOverload
	// limitWaiting: refused writes take the connection with which the host would renew its lock.
	limitWaiting

	// fenceOffUnknown: a write that has been reported as failed takes effect later.
	fenceOffUnknown
	// endUndecided: the host goes on although a write may or may not have taken effect.
	endUndecided
	// validateCommit: a commit misses the host's own write to a folder that it has listed.
	validateCommit
	// postponeReload: standbys reconnect to the dead machine of the active server, instead of taking over.
	postponeReload
	// compareIdentities: a standby that has dropped a change of an entity keeps granting its old rights.
	compareIdentities
	// readInTerm: a transaction at a holder without a view reads what a successor has written.
	readInTerm
)
