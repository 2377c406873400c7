// Package fence brings fences into force: it is the procedure that the holder of a
// lock runs before it writes, and that anybody may complete. What acceptors and
// proposers do about fences is in chord/register, with the reasons.
//
// It is pure like chord/txn: it calls an interface, which the simulation and the
// real node have each.
//
// # Dropping a fence
//
// A fence does two things: owners refuse older tokens, and proposers take a write with an older
// token for dead unless a member of the seal vouches for it. The second is right only while the
// first holds. If some owners accept older tokens again, a proposer that still has the fence could
// take a chosen write for dead, and lose it. A drop therefore has two steps, which the register
// register.DropKey puts in one order with those of all other drops.
//
// Begin. Every member confirms that it has the fence, and that the previous drop has ended. Then
// the register says that the drop is under way. A node that knows this still refuses older tokens,
// but takes nothing for dead: a round that cannot do without a verdict waits, and its node finishes
// the drop.
//
// End. All but f members confirm that the drop is under way, and report the highest ballot that they
// have promised. The lock's register is erased, and the drop ends with the highest of those ballots
// as its floor. A node that knows this removes the fence and raises its floor.
//
// Every promise tells of the latest drop, and every quorum has one of the members that confirmed.
// So a round either knows of the drop, or was promised before and lies below the floor, as does any
// write that it took for dead. No owner that has removed the fence accepts such a write.
//
// A member also judges its own cells by its table, without a quorum: it takes the tags off those that
// a seal vouches for before it passes them on. So a drop is on its disk before any write that the drop
// admits (see register.Ready), or a crash would leave a seal that vouches for a later write.
//
// A member that joins may accept such a write and then copy the old entry. No seal names it, so it
// takes the write for dead, which only makes it ask a quorum. A forced removal reverts such a write, but
// first merges the tables of all survivors. If none of them knows of the drop, at most f members are
// left, and the operator has confirmed that acknowledged writes to any key may be lost.
//
// No tombstone is kept. Every entry carries the step at which it was true, and a table translates
// entries across one drop, whose lock and token it knows. It ignores older ones; a table that is
// itself older is emptied. Neither loses a fence: all members had passed that step when the drop
// began, an attempt counts only members at its own step, and no drop begins while members join.
//
// A drop covers tokens up to the one that its caller read before it saw the lock free. A new holder's
// token is larger, so its attempt goes on, and settles all that the dropped fence had made dead.
package fence
