// Package hostsim runs servers that use hosting.Store as OpenBao and Vault do, and judges what their clients see.
// It needs the virtual time of testing/synctest.
//
// A Cluster works on any storage. This package's tests use backend/memory, behind links that misbehave within
// the contract of package backend. The whole-node simulation uses real nodes. Servers on the PostgreSQL socket exist
// only in the tests, so that it does not link them.
//
// With stock Go, a seed does not replay. `make sim-hosts` runs the same scenarios on the deterministic runtime of
// chord/internal/sim/runseeds.
//
// scenarios_test.go lists the scenarios of the adapter. The mirrors never outgrow their memory, so the simulation does
// not cover their scratch files.
//
// # The socket
//
// TestSocketSeeds runs the same clients and judges on package pgsocket, through the hosts' driver and connections in
// memory. Each server has a cache and tables in memory, whose clients hang up and retry at once. The scenarios
// (socket_scenarios_test.go) stop agents, kill, pause and reelect servers, shrink their pools, and take away the quorum
// or the change feed. The judges also require the following:
//
//   - No write lands after a later term has begun. An older value returns only when a term reverts its own last change
//     of the key (socket_witness_test.go).
//   - A server's mirror never shows a write that it has abandoned. A server that has read the reversal of its own write
//     does not write again in that term.
//   - No standby of OpenBao reads a write that is reverted, before or afterward.
//   - No table has a duplicate, and at rest a server's memory matches the storage (socket_table_test.go).
//   - The answers that a transaction has got before an error form a snapshot too. At an active server without a mirror,
//     each answer is judged alone.
//   - Neither a small pool, nor load shedding, nor a hang-up on a write that can be reverted causes a failover.
//
// Virtual time passes only while all goroutines wait, so the simulation cannot stall a write between the socket's check
// of its term and the choice of its fence. Only TestNextTermWaitsForWrites in package pgsocket covers that.
package hostsim
