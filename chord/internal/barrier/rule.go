package barrier

// Rule identifies a barrier.
type Rule uint8

// The rules concern open votes, the disk, fences, epochs, repairs, forwarding, starts, unchanged values and lazy
// writes, in that order.
const (
	// ListVotes: a member waits for its open votes before it answers a listing. Otherwise the listing could miss a
	// committed transaction.
	ListVotes Rule = iota
	// WitnessVotes: a member is no witness for a page that it read while a vote was open, for the same reason.
	WitnessVotes
	// FeedVotes: a member waits for its open votes before it answers the change feed. Otherwise a cache could stay
	// stale.
	FeedVotes
	// SessionVotes: a member waits for its open votes before it reports a session's keys. Otherwise a key could
	// outlive its session.
	SessionVotes
	// FenceVotes: a member waits for its open votes before it confirms a fence. Otherwise a former lock holder's
	// vote could commit afterward.
	FenceVotes
	// SourceVotes: in a joint epoch, a member waits for its open votes before it serves a copy. Otherwise the new
	// owners could miss a committed transaction.
	SourceVotes
	// CopierVotes: a member also waits before it starts its own copy, which counts it among the sources.
	CopierVotes
	// CutVotes: a member suspends its votes before it pauses for a cut. Otherwise its view could miss a committed
	// transaction.
	CutVotes
	// RecordVotes: a stale read does not vouch for a record that an open vote writes. Otherwise a deleted token
	// could be accepted.
	RecordVotes
	// IdleVotes: only a member without open votes skips the wait for them.
	IdleVotes
	// EnterVotes: a member's votes enter each configuration with its shards. Otherwise it could vote during a ring
	// change.
	EnterVotes
	// StoreVotes: an open vote is durable, because it may be the only record of a committed transaction.
	StoreVotes

	// Sync: the store acknowledges a write only after a sync. Otherwise a power loss could undo it.
	Sync
	// Log: every cell, accepted or copied, is durable together with its log entry. Otherwise the feed could miss a
	// change.
	Log
	// ScanDurable: the store's scans return only durable cells. Otherwise a reader could count a cell toward a
	// quorum that a crash then undoes.
	ScanDurable
	// LoadDurable: a handler that loads single cells or opens a view waits until they are durable, for the same
	// reason.
	LoadDurable
	// CutPause: a member's shards accept nothing while it is paused for a cut. Otherwise the views would share no
	// instant.
	CutPause

	// FenceFlush: a member confirms a fence only once its earlier accepts are durable. Otherwise the search for a
	// former holder's writes could miss one.
	FenceFlush
	// FenceDurable: a member confirms a fence only once it is durable. Otherwise a restart could lose it.
	FenceDurable
	// TableDurable: so are the fences that a member learns from another member's table.
	TableDurable
	// DropDurable: the drop of a fence is durable before a shard acts on it. Otherwise a restart could lower the
	// shard's floor.
	DropDurable
	// CopyFences: in a ring change, a member learns a source's fences before it uses its pages or cells. Otherwise
	// it could accept writes from former lock holders.
	CopyFences
	// RepairFences: members also exchange their fences before they compare or adopt cells.
	RepairFences
	// RevertFences: in a forced removal, a member learns the other survivors' fences before it looks for dead
	// writes.
	RevertFences

	// Epoch: a member answers only for the epoch that it is in. Otherwise a copy could start while quorums of the
	// previous epoch still choose values.
	Epoch
	// EpochAfterRead: a member checks its epoch again after it has read. Otherwise it could omit writes that have
	// gone to other owners.
	EpochAfterRead
	// Rejoin: a member that has restarted answers only once its peers have verified its data directory. Otherwise
	// a stale copy could count toward a quorum.
	Rejoin
	// Purge: a member drops the keys that it no longer owns before it compares cells or enters the next epoch.
	// Otherwise deleted keys could return.
	Purge
	// EnterDurable: a configuration is durable before the shards enter it. Otherwise a restart could take the
	// member back.
	EnterDurable
	// EnterFlush: a member announces an epoch only once its earlier accepts are durable. Otherwise a copy from it
	// could miss them.
	EnterFlush
	// CopyPromise: a copy ends only once the member has taken over its sources' promises. Otherwise it could
	// accept a ballot that they would reject.
	CopyPromise
	// CopyFlush: a copy ends only once the cells that the member already had are durable, because it did not fetch
	// those.
	CopyFlush

	// RefillFloor: before a member lists its keys for a damaged one, it promises the ballots that were lost, and
	// waits for its open votes and earlier accepts. Otherwise a cell that the damaged member drops could be chosen.
	RefillFloor
	// RefillCover: a damaged member does not count itself among those that name the keys of a hole. Otherwise it
	// could drop a key whose only other copy is at a member that is down.
	RefillCover
	// Abstain: a member that cannot read a cell does not report it as absent. Otherwise it could form a quorum
	// with an owner that has missed the write.
	Abstain
	// LostBallot: such a member counts in its own round only if another owner has a cell at or above the ballot of its
	// head. Otherwise it could refill the key with an outdated value.
	LostBallot
	// HoldTombstone: an owner agrees to the collection of a tombstone only if it holds it or has forgotten it.
	// Otherwise its older value could return.
	HoldTombstone

	// ForwardFence: a commit that is forwarded keeps the fences of its writes. Otherwise a former lock holder could
	// write through a client node.
	ForwardFence
	// ForwardOnce: a node does not run a transaction that it may have delivered to a member. Otherwise the
	// transaction could commit twice, or commit and be reported as failed.
	ForwardOnce

	// FounderDurable: a founder acknowledges a ring's first configuration only once it is durable. Otherwise it
	// could help to form a second ring.
	FounderDurable
	// RestartPromises, RestartFences and RestartVotes: the shards open with the stored marks, fences and votes.
	// Otherwise a restart would undo what the member has acknowledged.
	RestartPromises
	RestartFences
	RestartVotes
	// Receipt: the store notes each batch outside its database before it acknowledges it. Otherwise a lost log
	// would look like a crash.
	Receipt
	// LastBatch: the store does not open if even one batch on its receipt is missing. Unlike a batch that a crash
	// has cut off, that one may have been acknowledged.
	LastBatch
	// SeenDurable: what a member has seen of its peers is durable with its next write. Otherwise it could drop a
	// tombstone, restart, and admit an old directory that still has the key.
	SeenDurable

	// HurryReply, HurryVotes and HurryWatch: the lazy close of a vote is written at once if a shard's reply, a wait for
	// open votes or a watcher needs it. Otherwise each of them would stall until the store's timer fires.
	HurryReply
	HurryVotes
	HurryWatch
	// LazyTimer: a lazy write that nobody needs is written all the same. Otherwise an idle member would keep its last
	// vote, and stale cells on its disk.
	LazyTimer

	// Count is the number of rules.
	Count
)
