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
package pgsocket
