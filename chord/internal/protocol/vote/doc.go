// Package vote commits a small transaction in one round trip, by a vote of the owners of its keys. The package
// is pure: a Member takes one input at a time, and acts only through its Env. The first sections assume that
// every member owns every key. The last one lifts that.
//
// # Voting
//
// The coordinator is the caller's member. It applies the transaction to its own cells and sends every member
// a bundle: a new ballot, the new values, and the ballot of each cell that it used, the base. A member votes
// for the bundle if it has the same bases, has promised nothing as high for a written key, and has no
// conflicting vote (register.Shard.Check). It syncs the bundle before it replies. Otherwise it refuses at
// once. Bundles are delivered at most once, so a refusal is final.
//
//	coordinator                               every other member
//	 |-- bundle: ballot, bases, new values --->|  holds the keys, and syncs the bundle as one row
//	 |<---------------- voted -----------------|
//	 |   all voted: the caller gets its answer |
//	 |---------------- close ----------------->|  stores the cells and removes the row, in one batch
//
// An open vote holds its keys (register.Shard.Hold) until the member learns the outcome. It then closes the
// vote: one atomic write removes the bundle and, after a commit, stores the cells at the bundle's ballot.
//
//	replies                          the coordinator
//	all members voted                commits
//	no majority can vote anymore     aborts
//	otherwise                        proposes an outcome to the status register, and follows what is chosen
//
// A unanimous vote takes one round trip to the farthest member, and a commit through the status takes two to the
// nearest majority. The coordinator waits for the last votes only while that is likely to be quicker
// (coordinator.go).
//
// A transaction commits only if a majority held its votes at one instant. Every quorum then meets a hold, so
// the bases were current, and that instant is the transaction's place in the serial order.
//
// # Sharing a vote
//
// Requests that meet an open vote wait in one queue, and reserve their keys against later ones (queue.go). When that
// vote closes, they form a party with one bundle (party.go). Each is checked alone against the bases, and fails alone.
// One that has read a key which an earlier one writes waits for the next vote. All conditions thus concern the bases,
// and the requests take effect in their order at the vote's instant.
//
// The last write of a key gets the ballot as its index. One that n later writes replace gets the ballot minus n, or its
// caller's compare-and-set would succeed. The other members see an ordinary bundle. Votes with a scope are not shared.
//
// # Settling
//
// A member whose vote stays open asks the others. Each has voted, has applied the bundle, or has not and
// promises that it never will. One that has applied it, or a majority of votes, means commit. Any other
// answers from a majority mean abort. The member proposes that outcome to the status register, which is
// written once. The coordinator proposes at the bundle's ballot without a Prepare, because all others have
// seen that ballot and use higher ones.
//
// The status is deleted only after every member that may have voted has closed its vote for good. A member
// with an open vote therefore always finds the first outcome. A majority would not be enough: a remaining
// voter could conclude abort, and confirm its base to a reader that has heard the same from a member that
// refused.
//
// After a unanimous vote there is no status. Any majority then leads to commit until a majority has applied
// the bundle, because nothing can overwrite its cells before that. Later a member may conclude abort. It is
// then one of a minority that missed a write, and no member has shown the base since the commit.
//
// # Barriers
//
// Whatever reads a member's store without going through its shards must first wait for the votes that are
// open (Member.Barrier): the questions of a listing, the search for a session's keys, the copy of a ring
// change, and the confirmation of a fence. Fences are checked only at the vote, so the cells need no tags. A
// snapshot needs an instant without any open vote (Member.Suspend).
//
// # Ring changes
//
// Nobody votes in a joint epoch, and votes of the previous epoch are settled as usual. If the change ends
// with other members, the copy has passed barriers at a majority and includes every committed transaction,
// so a member that still has a vote drops it.
//
// A forced removal has no quorum for the status. Each survivor asks all of the others, and follows one that
// has applied the bundle or holds its status. Otherwise it commits if all surviving members voted, because
// the vote may have been unanimous. Survivors may disagree, but cells are applied atomically and the copy
// takes the highest, so the transaction commits if any of them applies it. If the survivors are no majority,
// a transaction that the lost members refused can commit in this way, and one whose status only they held
// can be lost.
//
// # Scopes
//
// Members vote in any ring. The members of a vote are its coordinator and the owners of its
// keys and sessions, and the bundle's Scope says which of them own each. "A majority" then means a majority of
// the owners of every key. Each member checks, holds and applies only its own part. The caller fetches the
// bases that the coordinator lacks from any owner, since the vote checks them. model/vote.pml models this.
//
// Cells no longer prove a unanimous vote: one key may be overwritten while the owners of another still have
// their votes open. A member that commits therefore replaces its vote with a receipt, and answers Applied while
// it has that. Receipts are discarded only after all voters have closed their votes. While a vote is open
// after a unanimous commit, every member thus answers Voted or Applied, and nobody proposes an abort. Any other
// commit has a status, which lasts as long. The coordinator polls the voters for many receipts at once, and if
// it fails to, every holder does.
//
// Barriers need no change. They are passed at members that cover the ring, which include a voter of every
// written key. A ring change that ends with another layout has therefore seen the outcome and copied every
// part, and members drop their votes and receipts. A member that is behind ignores their positions.
//
// In a forced removal the survivors must agree, since each applies only its part. They do: one that commits
// answers Applied from then on, one that aborts answers NoVote, and nothing else closes their votes. A part is
// lost with all of its voters, though. If the status is lost too, a part that has been repaired or copied
// without a receipt can survive alone.
package vote
