// Package hostsim runs servers that use hosting.Store as OpenBao and Vault do, and judges what their clients see.
// It needs the virtual time of testing/synctest.
//
// A Cluster works on any storage. This package's tests use backend/memory, behind links that misbehave within
// the contract of package backend. The whole-node simulation uses real nodes. Servers on the PostgreSQL socket exist
// only in the tests, so that it does not link them.
//
// With stock Go, a seed does not replay. `make sim-hosts` runs the same scenarios on the deterministic runtime of
// chord/internal/sim/runseeds.
package hostsim
