// Package feed reports which keys have changed since a cursor. Each member logs the cells that it accepts,
// and a cursor holds a position in each member's log. No member keeps any state for a reader. The node and the
// simulation both run this package, through the interfaces Ring and Member.
//
// # The invariant
//
// An entry of a log is settled once it can no longer change what readers see: a quorum of the key's owners
// has accepted its ballot or a higher one, or an identity round has run since, or the member no longer has
// the cell. Every later read then includes the entry's value if that is ever chosen.
//
// A position moves past an entry only if the entry is settled, and the key has been reported since it was. A
// chosen change is in the logs of a quorum. A call reads to the end of the logs of members that cover the
// ring, so it meets one of those entries: either behind a position, and thus already reported, or ahead of it.
// In that case the call reports the key, whether or not it can show that the entry is settled.
//
// A call leaves out two kinds of entry. One cannot have been chosen before the call began, because too many
// owners lack it. The other is a late copy of an entry that is already behind another member's position.
//
// # Transactions
//
// An intent changes what readers see when its transaction commits, although no cell changes then. A position
// therefore passes the intent of a pending transaction only if the cursor records that transaction. Each call
// first reads the statuses of the recorded transactions, and reports the keys of those that have committed. A
// transaction that commits by a vote is different: a member reports the end of its log only once its open votes
// are closed, and the cells are in its log by then.
//
// # Admission
//
// A member gets a position by reporting the end of its log and then all of its cells in the scope, page by
// page. Those cells are settled but not reported. Except in a first cursor, the position therefore counts only
// after a later call was complete without it. If too few positions count, a member whose log still holds
// everything that it ever stored is read from the beginning instead.
//
// # Ring changes
//
// Members answer only in the caller's epoch, and those that answer must cover both sides of it, so a caller
// with an outdated configuration gets no complete answer. A ring change copies every chosen value to a
// majority of the new owners, which log it. Only a collected tombstone is not copied, and tombstones are
// collected only in final configurations. The positions that count must therefore cover the current
// configuration, or its old side if it is joint, and intersect the quorums of every final configuration since
// the cursor's epoch. A complete call moves that epoch on. A restore or a forced removal changes keys without
// a quorum, and ends every cursor.
//
// # Where to start
//
// Changes in feed.go repeats a step (step.go) until it has something to report. ledger.go decides what is
// settled, coverage.go whose answers suffice, pending.go follows transactions, and admit.go admits members.
// member.go is the members' side, and idle.go says when a waiting call must look again. values.go says when the logs
// save the caller from reading a reported key.
package feed
