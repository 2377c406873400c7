// Package session implements leases on top of registers. It provides sessions, and expires everything that
// has a lifetime: sessions that are not renewed, lock delays, and expiring keys.
//
// This package is part of the implementation, and not for users. Package backend lists those that are.
//
// Expiry never compares two clocks, or a clock with a timestamp. An owner expires a register once it has
// observed the same modify index for the whole lifetime on its own clock, and it makes the change
// conditional on that index. A renewal, or any other write, produces a new index, so the change is refused
// and the lifetime starts over. A session therefore lives for its TTL from the moment its holder sent the
// last acknowledged renewal, no matter which owner expires it or what the owners' clocks show. This is a
// lease in the sense of Gray and Cheriton (1989), except that the nodes agree only on its duration and not
// on its end.
//
// A member that stops saves for how long it has observed each index, so a restart does not begin the lifetimes again. A
// key can also outlive all members that have seen it, so the ring keeps a Timeline, from which any member learns its age.
//
// The holder of a session knows that its time is up before any owner can expire the session:
//
//	holder                      an owner of the session
//	 | renew (sent at t0) -------> |  a new index, first observed at t1 > t0
//	 | t0+TTL: gives up its locks  |
//	 |                             |  t1+TTL+TTL/64: ends the session if the index is unchanged
//
// A session that has ended never becomes live again. Its keys reflect the end only once they are released.
// A reader that finds such a key releases it (see package txn), and the node that ends the session sweeps
// the rest. The register of an ended session remains until its lock delay has passed and all of its keys
// have been released.
//
// The package is pure: it waits, reads and writes only through txn.Registers.
package session
