// Package restart lets a member rejoin its ring after a restart, unless its data directory is stale. The
// node and the simulation both run Restart.Rejoin through the Member interface.
//
// A directory that was restored from a backup, or copied, lacks everything that the member has promised and
// accepted since. If such a member counted in a quorum, acknowledged writes could be undone. The member
// cannot detect this from its own disk.
//
//  1. The other members remember the member's start counter, which they learn from gossip, and its
//     high-water marks, which rise with its promises and ballots. They keep both on disk. See Seen.
//  2. A rejoining member asks them. A single answer that shows more than the directory contains is enough
//     to reject it.
//  3. Until enough members have answered, it takes part in no quorum: it neither answers nor sends
//     requests about keys. Counting the member itself, a majority of all members is enough. With zones,
//     so is a majority of every key's owners. During a ring change, so is all of Old. See Enough.
//  4. If no member answers for a few seconds, it opens anyway, so that an operator can reach it and, if
//     necessary, force the removal of the others.
//
// The start counter alone is not enough, because a copy of a running member's directory starts with exactly
// the number that the others expect next. A running member also compares what its peers have seen with what it
// has announced; see Restart.Reverted.
//
// A rejected member does not replace its data by itself, because the newer directory may still exist, and a stray
// copy must not evict its original.
//
// # What the check cannot detect
//
//   - The directory lacks only what the member did after it last announced its marks. In a large ring, each peer is
//     told only in its turn (announce.go).
//   - No member that answers has seen a later state. That holds in a ring of one, if all members went back
//     together, and if those that answer have been down or cut off since the copy was made. The member exits once
//     it meets one that knows better, but may have served old values until then.
//   - Only a lost zone knew of the later state. Without the large zone of 5+2+2, 3+1+1 or 2+1+1, the members that
//     admit a directory are no majority of all members.
//
// If an operator restores the disks of all members, their directories may differ in age and reject each other. A
// new label in store.Options.Restored makes a member forget what it has seen of the others. A label on the stale
// member alone therefore does not get it admitted.
package restart
