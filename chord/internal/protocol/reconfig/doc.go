// Package reconfig changes the membership of a ring by joint consensus. Each member has a Driver, which
// tracks requested changes and decides what to do about them. The node and the simulation both call its
// Step method with an implementation of the Ring interface.
//
// Three things make this hard. The configuration is itself a register, whose owners it defines. There is no
// leader to see a change through. And joining members hold no data yet.
//
//  1. Any member may begin a change. Members take turns so that they rarely conflict, and the register
//     ensures that only one succeeds. The register then holds a joint configuration, in which each quorum
//     needs a majority of Old and a majority of New.
//  2. The members enter that configuration and copy the keys that they will own; see package transfer.
//  3. Once enough members have copied everything, any member ends the change. Again the register ensures
//     that only one outcome is chosen.
//  4. If a member that the change needs goes down or makes no progress, the change is rolled back, and tried
//     again later (backoff.go). The owners in Old decide that alone, because every other quorum may need that member.
//
// plan.go decides what a change contains: the requests (requests.go), the dead members (reap.go), and the
// members whose settings name another zone (zones.go). Joins and moves that would lower the number of copies
// wait for the operator (confirm.go). A ring without an operator also follows its members' starts and stops (floor.go,
// stop.go).
//
// A driver that dies leaves a joint configuration, which other members end. Enter moves a node from one
// configuration to the next. Force recovers a ring that has lost too many members.
//
// # The steps of a join
//
//	joiner          driver                        all members                     joiner
//	 | join request  |                              |                               |
//	 |-------------->| register: joint, epoch e+1   |                               |
//	 |               |----- the epoch, by mesh, gossip or any message ------------->|
//	 |               |                              | enter                         | enter
//	 |               |                              |--- ballots, cells, promises ->| copy
//	 |               |----- poll progress ----------------------------------------->|
//	 |               | register: final, epoch e+2   |                               |
//	 |               |----------------------------->| drop the keys no longer owned | owner
//
// A change needs every joiner, and members that cover New (finish.go). Even without a joiner, New can depend on
// members that Old does without: five members tolerate the loss of any two, but the zones 3+1+1 do not tolerate
// that of both lone ones.
//
// The driver first tries all pending joins and moves together, because they may make up for each other: two joiners
// turn the zones 4+1 into 4+1+2, where one would make them 4+1+1 and lower the copies. Failing that, it starts
// those that are harmless by themselves (confirm.go).
package reconfig
