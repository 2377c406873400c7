// Package httpapi provides an HTTP API for a backend, compatible with Consul's key/value API, and a client
// for it. [New] returns the handler, and [NewClient] the client. The rest of this comment specifies the
// API, and docs/http-api.md in the repository describes each route with examples.
//
// # Consul's routes
//
//	GET    /v1/kv/KEY    raw, stale, consistent, pretty; index, wait
//	GET    /v1/kv/PREFIX ?recurse, or ?keys with separator (also: seperator)
//	PUT    /v1/kv/KEY    flags; cas, or acquire or release with a session
//	DELETE /v1/kv/KEY    cas, recurse
//	PUT    /v1/txn       KV operations; stale, consistent
//	PUT    /v1/session/create, /v1/session/renew/ID, /v1/session/destroy/ID
//	GET    /v1/session/info/ID, /v1/session/list, /v1/session/node/NAME; index, wait
//	GET    /v1/status/leader, /v1/status/peers
//	GET    /v1/agent/self, /v1/agent/members, /v1/agent/metrics?format=prometheus
//	GET    /v1/agent/version, /v1/agent/host
//	PUT    /v1/agent/leave, /v1/agent/force-leave/NAME
//	PUT    /v1/agent/service/register, /v1/agent/service/deregister/ID
//	PUT    /v1/agent/check/register, /v1/agent/check/deregister/ID, /v1/agent/check/update/ID
//	PUT    /v1/agent/check/pass/ID, warn/ID, fail/ID
//	GET    /v1/agent/services, /v1/agent/checks
//	GET    /v1/catalog/datacenters, /v1/catalog/nodes, /v1/catalog/node/NAME; index, wait
//	GET    /v1/catalog/services, /v1/catalog/service/NAME    tag; index, wait
//	GET    /v1/health/service/NAME    passing, tag; index, wait
//	GET    /v1/health/node/NAME, /v1/health/state/STATE; index, wait
//	GET, PUT /v1/snapshot
//
// An unknown path under /v1 returns 404, with a body that explains that this agent is not Consul.
//
// /v1/agent/leave responds once the member has handed over all its keys. It waits up to Config.MaxTimeout,
// and can be repeated after that. /v1/agent/force-leave removes a dead member and responds once the removal
// has begun; it rejects a live member. ?prune is accepted and ignored.
//
// Every read is linearizable unless it specifies ?stale, so ?consistent is accepted and has no effect.
// ?stale reads from one owner, whose lag is unknown: X-Consul-LastContact is always 0. A blocking query is
// linearizable even with ?stale.
//
// The API rejects ?ns, ?partition, X-Consul-Namespace, X-Consul-Partition and every datacenter other than
// Config.Datacenter, because ignoring them would mix data that the caller keeps apart. ?datacenter takes precedence over
// ?dc. OPTIONS returns 200 with an Allow header. HEAD behaves like GET without the body, whereas Consul
// returns 405.
//
// With ?index, a read blocks until the key or prefix has changed, or until ?wait has passed. The wait is 5
// minutes by default and at most 10, plus a random jitter of up to a sixteenth. The read returns at once if
// the given index does not belong to the current state, even if it is greater. If the backend cannot watch,
// every read returns at once. docs/http-api.md has the exact rules.
//
// DELETE with ?recurse is atomic for up to backend.MaxTxnTree keys. A larger tree is deleted key by key.
// Keys that are written concurrently may then survive, and a failure partway through is reported as
// UnknownOutcome.
//
// As in Consul, DELETE with ?cas returns true for a key that does not exist, whatever the index. The
// headers then report a conflict, as backend.Backend does. In a transaction, delete-cas of such a key
// fails.
//
// Routes that need transactions or sessions return 400 if the backend has none.
//
// A listing holds at most 1,048,576 names and 64 MiB of names and values; a larger one returns 413.
// /v1/chord/list pages through such a listing, and ends a page at the same limits, with More set. At most
// four listings that may exceed 4 MiB run at once, and further ones wait.
//
// # Transactions
//
// The body of /v1/txn is limited to 512 KiB, or to Config.MaxValueSize if that is larger, and to
// backend.MaxTxnOps operations. The response is 200 with Results, or 409 with Errors, which lists every
// failed operation by its position. An operation fails because of the state of its key, or because it has
// an unknown verb, has no key, or is a lock or unlock without a session. A transaction that repeatedly
// conflicts with others also returns 409. An invalid key, or an operation of a kind other than KV, returns
// 400, because a retry cannot succeed.
//
// In the results, Value is null except for get, get-or-empty and get-tree. A read-only transaction is
// linearizable even with ?stale. The trees that one transaction reads are limited to 64 MiB in total, and
// share the concurrency limit of large listings.
//
// # Sessions and locks
//
// /v1/session/create accepts Name, Node, LockDelay, Behavior and TTL as Consul does. LockDelay is a
// duration string or a number, which means seconds if it is below 1,000 and nanoseconds otherwise. The
// delay is capped at one minute, and less than 10 ms means no delay. Node is stored but does not affect the
// session's lifetime; it defaults to this node.
//
// As in Consul, such a session lives for twice its TTL after its last renewal. A session without a TTL
// lives as long as the agent that created it, which renews it. If that agent is gone for more than 10
// seconds, the session ends within about 20. If NodeChecks or Checks is an empty list, a session without a
// TTL lives until it is destroyed. "serfHealth" is the only supported check, and any other is rejected as
// not registered.
//
// A request with Data (in base64, possibly empty) creates a session with the semantics of package backend:
// it lives for its TTL or, without one, until it is destroyed. Responses include the data. Such a session
// belongs to no node, so only the rule session_prefix "" covers it. If its creator lacks that rule, it
// belongs to Node instead. Client creates all its sessions this way.
//
// The backend does not notify the server when a session ends. While blocking queries wait for sessions, the
// server therefore polls once per second on behalf of all of them. It does the same for the catalog. The
// index of such a response is derived from its contents. A query with an index that
// belongs to another state, for example from an agent that sees other members as alive, returns within a
// second.
//
// A lock is a key that a live session holds. ?acquire and ?release return true on success and false
// otherwise. If the session has ended, ?acquire returns false during the lock delay of the key's last
// holder, and 500 "invalid session" otherwise.
//
// # Nodes and services
//
// The catalog lists the members and clients that gossip knows, and "serfHealth" reports whether gossip
// considers them alive. The ring keeps a service and its checks for as long as the agent at which they were
// registered is running, and for up to about 15 seconds longer. An agent that restarts within 10 seconds
// keeps them.
//
// Only TTL checks are supported: the application reports the status, and the check becomes critical if no
// report arrives within the TTL. Checks that the agent would have to run are rejected, as are the service
// mesh fields and ?filter. The services and checks of one agent are limited to 512 KiB of JSON.
//
// # ACLs
//
// The ring can have ACL tokens if the backend is a [Recorder]. Until PUT /v1/acl/bootstrap creates the
// first token, every caller may do everything, and the other routes under /v1/acl return 401. After that, a
// request passes its token in ?token, X-Consul-Token or Authorization: Bearer, and may do what the token's
// policies, roles and identities allow. A request without a token has the rights of Config.DefaultToken, if
// that is set, and otherwise those of the anonymous token.
//
//	PUT    /v1/acl/bootstrap
//	PUT    /v1/acl/token; GET, PUT, DELETE /v1/acl/token/ACCESSOR; GET /v1/acl/token/self, /v1/acl/tokens
//	PUT    /v1/acl/policy; GET, PUT, DELETE /v1/acl/policy/ID; GET /v1/acl/policy/name/NAME, /v1/acl/policies
//	PUT    /v1/acl/role; GET, PUT, DELETE /v1/acl/role/ID; GET /v1/acl/role/name/NAME, /v1/acl/roles
//	PUT    /v1/acl/token/ACCESSOR/clone
//
// The table in internal/server/routes.go declares the permission that each route requires. A request
// without that permission gets 403 before its body is read. The message begins with "Permission denied", or
// with "ACL not found" for an unknown token. A denied operation of /v1/txn yields 409 with its position. A
// write with a fence also requires read access to the lock's key. Committing an interactive transaction
// requires the permission for all of its writes.
//
// Listings, trees and prefix watches omit the keys that the caller may not read, and their indexes do not
// depend on those keys. A caller with a token gets X-Consul-Results-Filtered-By-ACLs: true whenever its
// rules do not cover the whole prefix, whether or not hidden keys exist. /v1/health, /v1/status,
// /v1/agent/version, /v1/catalog/datacenters and /v1/chord/limits need no token. A blocking request ends
// with 403 soon after its token loses the required permission.
//
// The change feed omits unreadable keys too, but denies a caller that may read nothing under the prefix. A
// token that may not read all keys gets encrypted cursors, which only this API accepts.
//
// # Snapshots
//
// GET /v1/snapshot returns the ring's contents at a single point in time. Like Consul's snapshots, it is a
// gzipped tar archive of meta.json, state.bin and SHA256SUMS. It requires acl:write, because it contains
// the tokens. ?prefix selects only the keys under a prefix, and requires read access to all of them. ?all
// adds data for inspection: indexes, lock holders, and keys that are deleted with their session. If the
// snapshot fails partway, the server closes the connection without sending the final chunk.
//
// PUT /v1/snapshot restores a snapshot, and responds with an empty body once the ring serves it.
// X-Chord-Keys and X-Chord-Tokens count what was restored. The route requires acl:write and operator:write.
// Without parameters it fills an empty ring with keys, tokens, policies and roles, and returns 400 if the
// ring has keys.
//
//   - ?report adds a JSON body whose Warnings name the permissions that tokens have gained.
//   - ?keys-only omits the tokens, policies and roles.
//   - ?replace deletes the existing keys first, and restores tokens, policies and roles only with ?tokens.
//   - ?abandon takes no body and leaves an empty ring.
//
// A snapshot of up to 64 MiB is verified completely before anything changes. Verify a larger one yourself
// before you use ?replace. Neither request has a deadline as long as data flows. If members were down
// during a restore, X-Chord-Missed-Members lists their names, percent-encoded and separated by spaces; see
// [Restored.MissedMembers].
//
// # Browsers
//
// A web page can make a browser send requests to a node on loopback. The server rejects cross-origin
// requests. With Config.Hosts it also rejects requests for unknown host names, because the owner of a name
// can point it at loopback (DNS rebinding).
//
// # Keys in paths
//
// The key is everything after the route's prefix. It is percent-decoded once and never normalized: "a//b",
// "a/./b" and "a/../b" are three different keys. A "%" in a key must be sent as "%25".
//
// A proxy that normalizes paths would cause the wrong key to be read, overwritten or deleted. Client
// therefore repeats the key, form-encoded, in the header X-Chord-Key. If the path names a different key,
// the request returns 400 and has no effect. Without the header, the path alone determines the key.
//
// # Indexes
//
// X-Consul-Index is the index of the newest change of the key or under the prefix, or slightly more. The section
// "Blocking queries" of docs/http-api.md has the rules. For a conditional write, use the key's ModifyIndex.
//
// A PUT of a key returns the new modify index in X-Chord-Index, and so does the creation of a session.
// After a failed cas, the header has the key's current index, so a stale read that returns this index is
// recent enough.
//
// # Errors
//
// The body of an error is plain text. The header X-Chord-Error-Code has the backend's error code.
// X-Chord-Error-Key and X-Chord-Error-Message (both percent-encoded), X-Chord-Answered and X-Chord-Owners
// carry the other fields, so that Client can rebuild the same backend.Error. A failed cas returns 200 with
// the body false, as in Consul, and has the same headers; so does a 409 from /v1/txn. If the error concerns
// operations of a transaction, X-Chord-Error-Ops counts them, and the body lists them in JSON:
// {"Ops":[{"Op":0,"Code":3,"Key":"k","Message":"..."}]}.
//
//	400 invalid, read-only transaction    403 unauthorized, cross-origin, unknown Host
//	401 ACLs are not enabled
//	404 no such key, no such endpoint     405 wrong method, with Allow
//	409 conflict outside cas, transaction conflict or done, fenced, lock lost
//	410 cursor too old                    413 too large
//	500 unknown outcome, internal, session invalid, non-numeric flags or cas,
//	    invalid TTL, Behavior or check, another datacenter
//	501 unsupported until the ring has been upgraded
//	503 no quorum, not ready, closed, too many requests; with Retry-After
//
// A lost quorum returns 503, whereas Consul returns 500 "No cluster leader". Load balancers understand 503,
// and it cannot be mistaken for a fault in the server. Consul's Go client, however, retries the reads that
// monitor a lock only after a 500.
//
// # Additional routes
//
//	GET  /debug/pprof/NAME       Go's profiles: heap, goroutine and so on, with debug; and
//	                             profile, the CPU profile, with seconds (at most 30)
//	GET  /v1/health              200 when ready (with ?live: serving), otherwise 503 with the reason
//	GET  /v1/ring                backend.Ring
//	GET  /v1/ring/locate/KEY     backend.Location
//	GET  /v1/ring/status         the backend.Status of each member that responds, by ID
//	POST /v1/ring/remove         backend.RemoveRequest; backend.RemoveReport
//	GET  /v1/ring/zones          backend.ZoneReport
//	POST /v1/ring/zones/confirm  {"id":"..."}: backend.ZoneAdmin's ConfirmZones; {"epoch":0}
//	POST /v1/ring/verify         backend.VerifyQuery; backend.VerifyPage
//	GET  /v1/agent/recent        Recent: requests, latencies, errors and disk syncs
//	GET  /v1/chord/locks/SESSION the keys that a session holds, as a list, without values
//	GET  /v1/chord/list          prefix, separator, after, limit, values
//	GET  /v1/chord/limits        backend.Limits as this API applies them, and its
//	                             backend.Capability as a number
//	GET  /v1/chord/watch         key or prefix, after: backend.Watcher's Watch
//	GET  /v1/chord/changes       prefix, cursor, wait: backend.ChangeFeed's Changes;
//	                             {"Keys":[],"Cursor":"...","More":false}
//	POST /v1/chord/pop/KEY       reads and deletes a key; 404 if it does not exist
//	POST /v1/chord/popitem       the same for an arbitrary key
//	POST /v1/chord/txn           backend.Transactional's Txn: {"Ops":[{"Verb":"set",
//	                             "Key":"k","Value":"dg==","Flags":0,"Index":0,
//	                             "Session":"","ExpiresAfter":"30s","FenceKey":"",
//	                             "FenceToken":0}]}; {"Results":[{"Op":0,"Entry":{}}]}
//	POST /v1/chord/tx/begin      read_only; {"ID":"..."}
//	POST /v1/chord/tx/get        id, key; as /v1/kv/KEY
//	POST /v1/chord/tx/list       id; as /v1/chord/list
//	POST /v1/chord/tx/put        id, key, flags, expires_after; the value
//	POST /v1/chord/tx/delete     id, key
//	POST /v1/chord/tx/commit     id
//	POST /v1/chord/tx/rollback   id
//	POST /v1/chord/fence         fence_key, fence_token: backend.Fencer's Fence
//	GET  /v1/chord/fences        the fences of readable locks: [{"Key":"","Token":0,"Held":false}]
//	DELETE /v1/chord/fences/KEY  drops a fence: {"Dropped":true}, false if there was none
//	POST /v1/agent/compact       backend.Compactor's Compact; backend.CompactReport
//
// A JSON body is limited to 512 KiB, or 16 MiB for /v1/chord/txn, and must not have unknown fields. Unless
// it is a transaction, it is also limited to 4,096 values. One page of a verification covers at most 10,000
// keys.
//
// A plain PUT accepts ?expires_after with a duration such as "30s", after which the key is deleted. PUT and
// DELETE of keys, tx/put and tx/delete accept a lock's fence as ?fence_key and ?fence_token; a pop rejects
// them. An entry includes ExpiresAfter and LockToken, the fencing token, if they are set.
//
// An interactive transaction belongs to the agent that began it. At most 256 can be open, and further ones
// get 503. The agent rolls a transaction back after ten idle minutes, and rolls all of them back when it
// stops. Only the responses order a transaction's requests. A client that abandons a tx/put or tx/delete
// before its response must therefore roll back, because that request may arrive after the next one.
//
// The header X-Chord-Timeout, a Go duration such as "1.5s", says how long the caller will wait. It sets the
// deadline of the backend call, capped at Config.MaxTimeout, and the response reports the granted value in
// the same header. The request's body must still arrive within Config.RequestTimeout. For /v1/chord/changes,
// the wait is added to the cap and to the default.
package httpapi
