// Package chord runs one node of a leaderless key/value store. Consistent hashing (Chord) gives each key up
// to five owners, and each key is a consensus register (CASPaxos) at those owners. A [Node] joins the pure
// protocols (chord/internal/protocol) to a store, a mesh and gossip, and implements [backend.Backend].
// A member owns keys. A client owns none, but reads and proposes as a member does.
//
// Most programs call [Start]. Its [Instance] replaces a node that was removed from the ring with a new
// member. [Open] returns a plain Node. docs/design.md explains the protocol.
//
// # Components
//
// Node only wires components together (node.go) and forwards calls to them (backend.go, admin.go). Each
// component is a package under chord/internal that owns its state, goroutines and RPC handlers. It may use
// core. It calls the components listed before it through interfaces that it declares itself, and through
// the handles that those return, such as a replica.Driver.
//
//	core        identity, ring configuration, life cycle, peers, disk state and RPC helpers
//	replica     the register shards: reads, writes, votes on transactions, and admission control
//	list        listings
//	fencing     fencing tokens
//	repair      anti-entropy, copying of cells, and verify
//	kv          a host's operations on keys, transactions and sessions; expiry
//	feed        the change feed
//	watch       blocking reads
//	gc          tombstone collection, transaction recovery and compaction
//	membership  ring changes: join, leave, remove and rebalancing
//	bootstrap   the first configuration: bootstrap a ring, join one, or rejoin after a restart
//	snapshot    consistent cuts and restores
//	health      health checks and status; its loop also triggers the measurements of disk and lag
//	standbyread the reads of standby servers, on their way to another node
//
// A component reaches one that is listed after it only through the hooks that [Open] sets: core.Hooks and
// replica.Hooks.
//
// Package barrier lists and tests what the components and the store must wait for before a member answers.
//
// # The path of a put
//
// The comment of package agent traces a put from a host to this point.
//
//  1. kv.Service.Put (kv/kv.go) validates the request and builds a register.Change.
//  2. replica.Replica.AdmitAndWrite (replica/write.go) waits for the ring and passes admission control.
//  3. Write hands the change to txn.Coordinator.Change, which resolves any transaction that is in the way,
//     and calls Propose through replica.Registers (replica/registers.go).
//  4. Propose checks the disk, waits while a listing has paused writes, and submits the change to the key's
//     register.Shard.
//  5. The shard proposes the change itself if this node owns the key and no other node is writing it, and
//     otherwise forwards it (register/route.go). The proposer collects promises, unless it holds them from
//     the previous write, and sends the value (register/proposer.go). Often one round trip does both
//     (register/offer.go).
//  6. A shard does no I/O. After each input, its Driver (replica/driver.go) passes the shard's writes to
//     store.Store.Commit and its messages to mesh.Mesh.Send.
//  7. At each owner, onRegister (replica/shards.go) feeds the message to the shard, which acknowledges an
//     accept once the write is durable (register/acceptor.go). A quorum of those completes the put.
//
// # The path of a get
//
// kv.Service.Get passes admission control and calls replica.Replica.ReadCommitted (replica/read.go). The key's
// shard asks a quorum of the owners (register/read.go). If the value has an intent or a holder,
// txn.Coordinator.Resolve then determines what hosts see (txn/read.go).
//
// # The path of a transaction
//
//  1. kv.Service.Txn or Begin (kv/txn.go) validates the request and translates its operations for
//     txn.Coordinator (txn/oneshot.go, txn/tx.go). A lone set or delete is then an ordinary write.
//  2. A node that holds no votes, such as a client, forwards a small transaction to the nearest owner
//     (kv/forward.go). At a member, transactions whose only conditions are locks take turns on the keys that they
//     write (kv/rivals.go). If members compete for those keys, they forward such transactions to one of them, the
//     arbiter. The node that runs the transaction in the end is its coordinator.
//  3. A member first tries to commit by a vote (txn/vote.go). It fetches the cells that it lacks, and hands the
//     transaction to its vote.Member (replica/votes.go), which sends each owner one message. If the
//     coordinator dies, the other members settle the vote.
//  4. Otherwise the coordinator writes a status record, places an intent on each key, validates its reads,
//     and marks the status as committed (txn/commit.go). It then applies the intents and deletes the status.
//     If the coordinator dies, a reader or gc (gc/txn_recovery.go) finishes the transaction.
//  5. The coordinator reads and changes registers through replica.Registers (replica/registers.go). Each
//     change continues at step 4 of a put. A range of keys is read by a listing (list/list.go).
//
// # The path of a ring change
//
//  1. A new member asks to join (membership/join.go), an operator calls Leave or Remove (leave.go), a
//     member stays down for Config.ReapAfter, or the members' zone settings change (zones.go).
//  2. The loop in drive.go calls Driver.Step of package chord/internal/protocol/reconfig, which writes a joint
//     configuration to the ring's register (steps.go). That write continues at step 3 of a put.
//  3. Each node learns of the configuration (follow.go), stores it and switches its shards to it (enter.go).
//  4. The new owners copy their keys from the old ones (copy.go), and report their progress (progress.go).
//  5. Step writes the final configuration. Each node enters it, and drops the keys that it no longer owns
//     (purge.go).
//
// # Large rings
//
// A get or a put involves only the caller's node and the key's owners, so its cost does not depend on the size of
// the ring. A hot key gains nothing from more members. These costs grow with their number:
//
//   - Listings, prefix watches, the change feed, fences and snapshots ask every member, and a cursor of the feed
//     holds a position for each.
//   - A lost copy takes longer to repair, because each member compares with every other one in turn.
//   - Every member enters each configuration, which lists all members.
//   - Every member pings all of its peers.
//
// Listings fail first. Among a thousand members it is normal for three to be down at once. Unless those share a
// zone, the others do not cover the ring (ring.Side.Covers), although nearly every key still has its quorum.
package chord
