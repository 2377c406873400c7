// Package ringsim is a deterministic simulation of a whole ring. It runs the production protocol code in
// one goroutine, draws every random choice from one seed, and checks the clients' history for
// linearizability. A seed reproduces a run exactly.
//
// The simulation injects message loss, delay and duplication, network partitions, crashes that lose
// unsynced writes, disk stalls and failures, clock skew and drift, and outages of whole zones.
//
// With Options.Votes, members also commit batches by votes, and faults keep those votes open.
//
// Run is the entry point. Each protocol package reaches the outside world through an interface, which a
// type whose name ends in Env implements on a simulated node. Script drives the same shards with explicit
// commands, for schedules that a random run is unlikely to find.
//
// The simulated nodes exist only to drive the pure protocols. Rules of a real node's handlers belong in
// chord/internal/barrier.
package ringsim
