// Package restore replaces all keys of a ring with those of a snapshot. It is pure, and both the node and
// the simulation run it.
//
// A restore owns the ring by name. The name is stored in the ring's configuration, and the ring serves no
// host while it is set. Each change of the name begins a new term (see register.Shard.SubmitIn), and every
// read and write, by a restore or by a host, takes effect only in the term in which it began. A restore
// that has been superseded by another therefore cannot write, delete, or reopen the ring.
//
//  1. Check. If the ring appears empty, the restore stops it and checks again, because a write may have
//     been acknowledged in between. The name records that nothing has been changed yet, so if the restore
//     dies here, the next one checks again.
//  2. Clear. The restore ends all sessions and deletes all keys. It then overwrites anything that an
//     individual member still holds, because an interrupted write that too few owners accepted could
//     surface later.
//  3. Fence. It raises every fence above the tokens of all earlier lock holders.
//  4. Fill. It writes the snapshot's keys, and counts the keys in the ring.
//  5. Open. It removes its name from the configuration by compare-and-set.
//
// A member that is down during step 2 keeps the writes that only it had accepted. The restore then passes through a
// clearing configuration before step 4 (ring.Configuration.Clearing). A member enters every configuration in order, so
// it voids those writes when it catches up, before it answers in any later epoch.
//
// # Standby rings
//
// A standby is a ring whose restore has ended without opening it (Request.Hold). The name in its configuration then
// says which point it holds. The next restore writes only the changes since that point (Request.From), and a
// promotion is such a restore that opens the ring. standby.go checks the conditions.
//
//   - Every restore replaces the name before it writes. After a crash the ring therefore claims no point, and the
//     next restore clears it.
//   - Without Request.Replace, a restore with Hold takes over only from a standby or from an empty ring, because
//     the process that updates a standby may keep running during and after a promotion.
package restore
