// Package tombstone implements the garbage collection of tombstones. A deleted key leaves a tombstone at
// each of its owners, which keeps older values from coming back. A tombstone may be collected once every
// owner holds it:
//
//  1. Ask all owners which of the tombstones they hold or have already forgotten.
//  2. Send this node's cells to the owners that lack some, and ask those owners again.
//  3. Tell the owners to forget the tombstones that all of them hold.
//
// If an owner does not answer, all owners keep the tombstones that they share with it.
// register.Shard.Forget describes the promise that takes a tombstone's place.
//
// The package is pure. It runs on an interface that both the simulation and the real node implement, and
// they decide how old a tombstone must be.
package tombstone
