// Package agent turns a node of package chord into a product: it adds settings, listeners, the web UI, metrics and
// scheduled backups. The same code runs as a standalone agent, as a plugin process, or embedded in a host.
//
// [Embed] starts a node in the calling process, as package backend/hosting does in embedded mode. Package
// agent/command is the program. Both build on agent/internal/agent.
//
// # The path of a put from a host with the plugin
//
//  1. The host calls plugin.Client.Put (plugin/client_backend.go). With an adapter for Vault or OpenBao,
//     hosting.Store.Put makes that call, after step 2 of the next list.
//  2. The client adds a small put to a stream of calls (plugin/batch.go), and sends a large one as an RPC of its own
//     (plugin/calls.go).
//  3. In the plugin process, plugin.Serve passes it (plugin/batch_server.go, plugin/service.go) to the backend that
//     agent/command/plugin.go has opened.
//
// # The path of a put from a server on the PostgreSQL socket
//
//  1. The agent recognizes the server's statement (internal/host/pgsocket/statement.go), and notes the term of the
//     lock in which the write began (conn.go).
//  2. hosting.Store.Put (backend/hosting/store.go) adds the lock's fence. The write waits behind conflicting ones,
//     and enters the server's copy of the keys before it returns (internal/host/mirror/write.go).
//  3. The Store's backend is a keyspace (internal/host/pgsocket/keyspace.go). It adds the server's prefix to the
//     key, and calls the node that agent/command/postgres.go has given to the socket.
//
// # Where both paths meet
//
//  4. Hosted.Put (agent/internal/agent/host_calls.go) counts the call for the metrics.
//  5. chord.Instance.Put (chord/instance_backend.go) passes it to the current chord.Node, which forwards it to
//     kv.Service.Put. The comment of package chord follows it from there to the owners' disks.
package agent
