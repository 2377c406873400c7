// Package fence implements fencing tokens. It provides the procedure that puts a fence into force, which a
// lock holder runs before it writes and which any node may complete. Package register describes how
// acceptors and proposers enforce fences, and why that is safe.
//
// This package is part of the implementation, and not for users. Package backend lists those that are.
//
// Like package txn, the package is pure. It runs on an interface that both the simulation and the real node
// implement.
//
// # Dropping a fence
//
// A fence has two effects. Owners reject older tokens, and proposers consider a write with an older token
// dead unless a member of the seal vouches for it. The second effect is safe only while the first holds. If
// some owners accepted older tokens again, a proposer that still had the fence could consider a chosen
// write dead, and lose it. A drop therefore has two steps. The register under register.DropKey orders the
// steps of all drops.
//
// Begin. Every member confirms that it has the fence and that the previous drop has ended. The register
// then records that the drop is in progress. A node that knows this still rejects older tokens, but
// considers no write dead. A round that needs that decision waits, and its node finishes the drop.
//
// End. Members that cover the ring confirm that the drop is in progress, and report the highest ballot that
// they have promised. The lock's fence register is erased, and the drop ends with the highest reported ballot
// as its floor. A node that knows this removes the fence and raises its own floor.
//
// Every promise carries the latest drop, and every quorum contains a member that confirmed. A round
// therefore either knows of the drop, or got its promises earlier and lies below the floor, as does any
// write that it considered dead. No owner that has removed the fence accepts such a write.
//
// A member also applies its fence table to its own cells, without a quorum: before it passes a cell on, it
// removes the tags that a seal vouches for. A drop must therefore be on its disk before any write that the
// drop admits (see register.Ready). Otherwise a crash could leave a seal that vouches for a later write.
//
// A joining member may accept such a write and then copy the old entry. No seal lists that member, so it
// considers the write dead, which only causes it to ask a quorum. A forced removal reverts such a write,
// but it first merges the tables of all survivors. If none of them knows of the drop, they include no quorum
// of any key, and the operator has confirmed that acknowledged writes to any key may be lost.
//
// A drop leaves no tombstone. Every entry carries the step at which it was valid. A table can translate
// entries across one drop, whose lock and token it knows. It ignores older entries, and a table that is
// itself older is emptied. Neither case loses a fence, because all members had passed that step when the
// drop began, an attempt counts only members at its own step, and no drop begins while members are joining.
//
// A drop covers the tokens up to the one that its caller read before it saw that the lock was free. A new
// holder has a larger token, so its attempt continues, and settles every write that the dropped fence had
// made dead.
package fence
