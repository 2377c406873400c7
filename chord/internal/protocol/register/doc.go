// Package register implements CASPaxos: each key is a separate consensus register, replicated across the
// key's owners. There is no log, no leader and no consensus group.
//
// This package is part of the implementation, and not for users. Package backend lists those that are.
//
// The package is pure. A Shard takes one input at a time: a message, an operation, a tick, or the notice
// that a write is durable. Its Ready then lists the writes to persist, the messages to send and the results
// to deliver. The simulations and the real node run the same code.
//
// The protocol draws on CASPaxos (Rystsov 2018) for the register and its change functions, Paxos Made
// Simple (Lamport 2001) for ballots, promises and acceptance, RMWPaxos (Skrzypczak et al. 2020) for
// registers that are changed in place, and hybrid logical clocks (Kulkarni et al. 2014) for the timestamps
// of ballots. docs/design.md lists the differences and their reasons.
//
// # Where to start
//
// A write starts at Shard.Submit in op.go. proposer.go follows it from the key's queue through the prepare
// and accept phases to the reply to the caller. route.go chooses the proposer, and forward.go forwards
// the change if that is another node. offer.go merges the two phases into one round trip. acceptor.go holds
// the owners' side, and change.go the change functions. A read starts at Shard.Read in read.go, and asks the
// nearest owners first (distance.go). Two parts of a Shard only advise it, and safety depends on neither: selector.go
// selects among the owners, and roundtime.go estimates latencies.
//
// A change is indeterminate if it may have been accepted, but no quorum has acknowledged it. lineage.go
// resolves such changes, and rival.go does so for a proposer that cannot win a round.
//
// # Round trips
//
// A read normally takes one round trip and writes nothing. If the owners disagree, the reader asks all of them
// again, because the usual cause is a write that was about to complete. If they still disagree, the read becomes an
// identity change, which gets the newest value chosen before any caller sees it.
//
// A round gets its quorum of promises in the first of these ways that applies:
//
//   - If this node made the key's last change, the owners have promised it the next ballot along with that Accept
//     (reservation.go). The round takes one round trip.
//   - If the proposer and the owners in its zone are one short of a quorum, it makes an offer (offer.go), which
//     takes one round trip between zones.
//   - Otherwise, and in every retry, it runs a prepare phase, and needs two round trips.
//
// An offer has two costs. A proposer whose own cell is outdated needs three round trips. And a proposer that is cut
// off, but does not know it yet, has already sent its value, so its caller gets Unknown and not NoQuorum.
//
// # Crash recovery
//
// An owner syncs a cell before it acknowledges it, but does not sync promises. Each active shard instead syncs a
// mark that is ahead of its clock (mark.go), and after a restart every ballot up to the mark counts as promised.
// The shard may then briefly reject more than necessary, but it never breaks a promise or issues a ballot twice.
// The mark's lead must outlast a few syncs and is limited to a fraction of Config.MaxDrift, so that setting must be
// at least ten times the sync time.
//
// # Fences
//
// A write made with the fence (L, t) leaves a value that is tagged with that fence. Once Fence(L, T) has
// returned, with T > t, the tag is outdated, and no write with such a tag may surface unless it had already
// taken effect. Package fence implements the procedure. The lock's fence register gives each attempt (T, n)
// a unique number, and a conditional change to that register decides which attempt is sealed.
//
// Install. Members that cover each side of the configuration (ring.Side.Covers) install (T, n), all in the
// same epoch. Call this set S. From then on they reject values with outdated tags, except for the values
// that (T, n) itself settles, which are marked with Tag.Pass. S contains a majority of the owners of every
// key, so a ballot with an outdated tag can no longer reach a majority unless an owner in S has already
// accepted it.
//
// Undo. A tagged value is built only on a cell that is known to be chosen, and it carries that cell. An
// owner that accepts the value without knowing of the fence therefore loses nothing: if the write is dead,
// the owner counts as holding the replaced cell. Nothing is built on a tagged value that is not known to be
// chosen; an identity round chooses it first. That round keeps the tag, so owners that know of the fence
// can reject the value.
//
// Settle. Each member of S lists its cells that concern L (Value.Concerns): those tagged with L, and those
// built on any tagged write (Value.WasTagged). Suppose that a value v with an outdated tag was chosen at
// ballot b. Then some owner in S accepted b before it installed the fence. That owner holds v or a value
// built on v, so it lists the key. If all of the key's owners in S hold the same cell, that cell is chosen,
// and every quorum sees it. Otherwise the fencing node settles the key: it runs an identity round with the
// Pass, which chooses a value again, and that value includes v.
//
// Seal. The attempt is sealed only after every key is settled. From then on, a cell with an outdated tag
// counts in a round in three cases:
//
//   - A quorum of promises agrees on it, so it is chosen.
//   - It has the Pass of the sealed attempt, so it was settled.
//   - The owner that reports it is in S, so either it was chosen, or a newer cell was chosen that every
//     quorum sees.
//
// In all other cases the cell is dead. By the argument above it has not been chosen. It never will be,
// because nodes that know of the fence neither accept nor propose it, and every quorum contains one of
// them. A dead cell hides only the cell that it carries. Writes that a previous holder left at members
// outside S therefore never surface, and no chosen value is lost.
//
// While an attempt is installed but not sealed, only the fencing node can tell which cells count. A round
// whose highest cell is undecided in this way waits, and asks its node to complete the fence
// (Ready.Unsealed). An abandoned attempt leaves cells with its Pass. The next attempt must treat their tags
// as outdated like any others, which is why settling must not remove the tag.
//
// Members that missed a fence learn of it through anti-entropy, a promise or a rejection. They reject
// outdated tags from then on, but the cells that they already hold are still judged by S. A member that
// copies keys for a new configuration copies the fence table first, and afterward takes no cell with an
// outdated tag. Source members in S remove the tags that are settled (Clean). If either the copied cell or
// the local one is still undecided, the key is rewritten (Adopt, Learn) before the copy can finish. A
// majority of New therefore holds every chosen value, without outdated tags. At least one source member is
// in S, and it supplies the table as it was when that member installed the fence.
//
// A newer token starts another attempt. A write that is dead under the previous seal stays dead, because
// the node that settles knows that seal: it is stored in the same register.
//
// Package fence describes how a fence is dropped; see also FenceDrop.
package register
