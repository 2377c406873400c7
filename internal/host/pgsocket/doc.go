// Package pgsocket lets an official Vault or OpenBao binary use a ring through its PostgreSQL storage. It is not a
// database. It recognizes the fixed statements in package hostsql, maps each to package hosting, and refuses all others.
//
// A socket serves one host process at a time, and each process gets a hosting.Store of its own, as it would with an
// adapter. The ring's fence keeps a former holder's writes out. This package adds what the Store cannot know, because
// the host is another process that may outlive the agent:
//
//   - The identity with which a host asks for a lock is granted once. After it has lost the lock, or after the agent has
//     restarted, the host has to step down and ask again (lock.go).
//   - A write belongs to the term in which it or its transaction began, and the next term waits for it (write.go).
//   - A host can stop waiting for a write. The Store learns whether it has got the answer (answer.go).
//   - A host that was running before the agent may believe that it is active. It cannot write until it has the lock.
//   - A host whose connections end without a goodbye has died, and its lock is released at once (server.go).
//
// # Statements
//
// The agent matches statements exactly and never parses them, because a guess at a changed statement could lose data.
// mistakes.go handles unknown statements, and servers without ha_enabled.
//
// # The lock
//
// A host must learn that it has lost the lock before its successor is active. The agent therefore keeps the host's
// renewal waiting, so that it can answer at once (lock.go), and has the kernel kill it if it hangs (guard.go).
// shortlock.go shortens a failover while such a renewal waits. An identity gets the lock only once because Vault renews
// with the statement that acquires, and would not notice that another server was active in between.
//
// # Clients that hang up
//
// On storage "postgresql", a host abandons a write whose client has hung up, and keeps the old values in its caches. If
// the ring has stored that write, the Store reverts it where it can, and ends the term otherwise
// (backend/hosting/revert.go). Always ending the term would let any client force a failover. A request to cancel proves
// nothing by itself, because it can cross the answer. Anything that reads the ring directly, such as a snapshot, can
// see a write before it is reverted.
//
// # Standbys
//
// OpenBao's standbys serve reads, and must not see such a write. Their agents therefore read through the active
// server's (standby.go and relay.go). OpenBao invalidates their caches itself, with the help of position.go.
//
// Package hostkeys names the keys that must not be reverted, and rule.go says what goes wrong without each rule.
package pgsocket
