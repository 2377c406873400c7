// Package invariant checks the rules of the protocols at each step of each node in the whole-node simulation. A defect
// thus fails a run when it is executed, even if other copies hide or heal its effect.
//
// The node does not import this package. An overlay makes some of its functions call the exported methods of a Monitor;
// chord/internal/sim/runseeds/probes.go lists them. A method that returns a function is called when the observed function
// begins, and its result when that ends.
//
// The Monitor has its own record of each member's disk and promises, which outlives the member's processes, and of
// the history of each key. It needs no lock, because the simulation switches goroutines only where they block or
// take one.
//
// # What must hold
//
//   - Stores (disk.go, indexes.go): A batch is synced, in order, before it counts. Reads, scans, heads, the change log
//     and the index of sessions show what was written, also after a restart or a repair.
//   - Owners (acceptor.go): A key's ballot never falls, and promises survive a restart. An answer depends on nothing
//     that a crash could undo. An owner drops only a tombstone, and only once no owner has an older cell.
//   - Values (history.go): A ballot has one value, which descends from the one chosen below it. A change takes effect
//     at most once, and never if it was refused.
//   - Quorums (proposer.go): The result of a round or a read is durable at a majority of each side. A read returns
//     nothing older than what was chosen when it began.
//   - Votes (votes.go, snapshots.go): A member holds the keys until one batch closes its vote. A commit needs all votes
//     or a status. Listings, copies, fences and snapshots wait for open votes.
//   - Intents and sessions (values.go): A transaction has one outcome, and its intents are applied exactly if it has
//     committed. A session does not expire early, lose keys while it is live, or come back.
//   - Fences (fences.go): A confirmed fence is durable, and all shards enforce it. Once it is raised, no write of a
//     former holder surfaces.
//   - Ring changes (epochs.go): An epoch has one configuration, and members enter each in turn. A finished copy has the
//     chosen values, the promises and the fences.
//
// A forced removal may undo decisions. The Monitor then forgets what was chosen, and no longer checks intents, or the
// expiry and release of sessions.
//
// A build with -cover has no probes. If you rename a probed function or its parameters, adapt the probe.
package invariant
