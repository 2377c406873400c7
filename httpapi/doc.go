// Package httpapi serves a backend over HTTP in the shapes of Consul's
// key/value API, and is the client for it.
//
// # Consul's part
//
//	GET    /v1/kv/KEY    raw, stale, consistent, pretty; index, wait
//	GET    /v1/kv/PREFIX ?recurse, or ?keys with separator (also: seperator)
//	PUT    /v1/kv/KEY    flags; cas, or acquire or release with a session
//	DELETE /v1/kv/KEY    cas, recurse
//	PUT    /v1/txn       operations of the kind KV; stale, consistent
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
// Whatever else is under /v1 is 404, with a sentence that says what this agent is.
//
// /v1/agent/leave answers when the member has given away all that it owned; it
// takes up to Config.MaxTimeout, and may be asked for again after that.
// /v1/agent/force-leave removes a dead member and answers when that has begun;
// one that lives is refused. ?prune is taken and changes nothing.
//
// Every read is linearizable unless it says ?stale, so ?consistent is taken and
// changes nothing. ?stale asks one owner, and nobody knows how far that is behind:
// X-Consul-LastContact is always 0. A blocking query is linearizable all the same.
// ?ns, ?partition and the headers X-Consul-Namespace
// and X-Consul-Partition are refused, and any ?datacenter, or ?dc without that, but dc1:
// ignoring them would mix what the caller keeps apart. OPTIONS is 200 with Allow. HEAD
// answers as GET does, without the body, where Consul says 405.
//
// With ?index a read waits until the key, or what lies under the prefix, has
// another index, or for ?wait: 5 minutes by default, 10 at most, and up to a 16th
// more by chance. It may also be answered without a change, as in Consul, and is
// at once for an index that the state does not have, also a greater one. Where the
// backend can not watch, every read is answered at once.
//
// For a prefix that is so only where something has changed, with two exceptions: who waits
// for folded names (?keys&separator) is answered once before it waits; and an
// agent that did not give the index gives a new one after a minute, when a query's time is over.
//
// DELETE with ?recurse is atomic up to backend.MaxTxnTree keys. A larger tree is
// deleted one key after another: keys that are written meanwhile may stay, and when
// it fails half way the error is UnknownOutcome.
//
// DELETE with ?cas is true for a key that does not exist, whatever the index, as in
// Consul; the headers say conflict then, as backend.Backend does. In a transaction
// delete-cas of such a key fails.
//
// What needs transactions or sessions is 400 where the backend has none.
//
// A response lists at most 1,048,576 names, and names and values of 64 MiB together; a
// larger listing is 413. /v1/chord/list pages through it, and a page ends there too,
// with More. Four listings run at once that may have more than 4 MiB; further ones
// wait for their turn.
//
// # Transactions
//
// The JSON of /v1/txn may have 512 KiB, or Config.MaxValueSize if that is more, and
// backend.MaxTxnOps operations. It is 200 with the Results, or 409 with the Errors
// of all operations that failed, by their numbers. A lock or unlock without session, an
// unknown verb and a missing key fail so, beside those that the state of the keys makes
// fail. A transaction that lost against others over and over is 409 as well. Value is
// null but for get, get-or-empty and get-tree. A key that can not be, and an operation of
// another kind than KV, are 400: it would be no use to try again. A transaction that only
// reads is as linearizable with ?stale as without. The trees that one transaction reads may
// have 64 MiB together, and take turns with large listings.
//
// # Sessions and locks
//
// /v1/session/create takes Name, Node, LockDelay, Behavior and TTL as Consul does.
// LockDelay is a duration in words, or a number: of seconds below 1,000, else of
// nanoseconds; more than a minute is a minute, and less than 10 ms none. Node is only
// kept; without it, it is this one.
//
// Such a session lives for twice its TTL from its last renewal, as in Consul. One
// without TTL lives as long as the agent that made it: that renews it, and it ends
// within some 20 seconds when the agent is gone for longer than 10. With an empty
// list of NodeChecks, or of Checks, it ends when it is destroyed. "serfHealth" is the
// only check that there is; any other is refused as one that is not registered.
//
// A request with Data, in base64 and also if it is empty, speaks of a session of
// package backend: it lives for its TTL, and without one until it is destroyed. Data
// is given back. Such a session belongs to no node, so only the rule session_prefix ""
// covers it, unless its creator lacks that rule: then it belongs to Node. Client makes all
// its sessions so.
//
// Nothing tells of the end of a session. While somebody waits for a change of them, this
// server looks once a second, for all who do; so it is with the catalog. The index of
// such an answer grows with each change that is seen. One that this server has not got,
// of another agent or from before its start, is answered within a second.
//
// A lock is a key that a live session holds: ?acquire and ?release answer true, or
// false when they are lost. With a session that has ended ?acquire is false while the
// lock delay of the key's last holder runs, and else 500 "invalid session".
//
// # Nodes and services
//
// The nodes are those that gossip knows, members and clients; "serfHealth" is whether it
// thinks that they live. A service is kept in the ring for as long as the agent lives at
// which it is registered, or for some 15 seconds longer, and so are its checks. An agent
// that restarts within 10 seconds has them still. A check is one with a TTL: the program
// says how it is, and it is critical when nothing was said for so long. Any other would
// have to be run, and is refused by its kind, as is what belongs to a service mesh.
// ?filter is refused. Services and checks of one agent may have 512 KiB of JSON.
//
// # Tokens
//
// Where the backend is a Recorder the ring can have tokens. Until PUT /v1/acl/bootstrap makes
// the first one everybody may do everything, and the rest of /v1/acl is 401. From then on a
// request shows its token as ?token, X-Consul-Token or Authorization: Bearer, and may do what
// the token's policies allow; without one what those of the anonymous token do.
//
//	PUT    /v1/acl/bootstrap
//	PUT    /v1/acl/token; GET, PUT, DELETE /v1/acl/token/ACCESSOR; GET /v1/acl/token/self, /v1/acl/tokens
//	PUT    /v1/acl/policy; GET, PUT, DELETE /v1/acl/policy/ID; GET /v1/acl/policy/name/NAME, /v1/acl/policies
//
// routes.go declares the right that each route needs. A request without that right is 403
// before its body is read, with a text that begins "Permission denied", or "ACL not found"
// for an unknown token. An operation of /v1/txn that is not allowed is 409 with its number.
// A write with a fence also needs the right to read the lock's key. The commit of an
// interactive transaction needs the right to all of its writes.
//
// Listings, trees and watches of a prefix leave out the keys that the caller may not read, and
// their indexes do not depend on those keys. A caller with a token gets
// X-Consul-Results-Filtered-By-ACLs: true whenever its rules do not cover the whole prefix,
// whether or not such keys exist. /v1/health, /v1/status, /v1/agent/version,
// /v1/catalog/datacenters and /v1/chord/limits need no token. A request that waits ends with
// 403 soon after its token loses the right to it.
//
// # Snapshots
//
// GET /v1/snapshot is all that the ring held at one instant, packed like Consul's: a gzipped
// tar of meta.json, state.bin and SHA256SUMS. It needs the right to write acl, since tokens are
// in it. ?prefix asks for the keys under it alone, which who may read all of them gets, and ?all
// for what is to be looked at: indexes, holders of locks, and keys that end with their session.
// If it breaks off the connection does, without the last chunk.
//
// PUT /v1/snapshot restores one, and answers with an empty body when the ring serves it;
// X-Chord-Keys and X-Chord-Tokens count what was restored. It needs the rights to write acl and
// operator. Without parameters it fills an empty ring with keys, tokens and policies; a ring
// with keys is 400. ?keys-only leaves tokens and policies out. ?replace deletes the existing
// keys first, and restores tokens and policies only with ?tokens. ?abandon takes no body and
// leaves an empty ring. A snapshot of up to 64 MiB is checked to its end before anything is
// changed; check a larger one yourself before you give ?replace. Neither request has a deadline
// as long as bytes flow. If members were down during a restore, X-Chord-Missed-Members has their
// names, percent-encoded and separated by spaces; see Restored.MissedMembers.
//
// # Browsers
//
// A page may make a browser send requests to a node on loopback. One of another
// origin is refused, and with Config.Hosts one for a name that is not this node's:
// whoever owns a name can have it lead to loopback.
//
// # Keys in paths
//
// The key is everything after the endpoint, percent-decoded once and never
// cleaned: "a//b", "a/./b" and "a/../b" are three keys. A key with a "%" in it
// must be sent with "%25".
//
// A proxy that cleans paths would have another key read, overwritten or deleted. So
// Client names the key in the header X-Chord-Key too, percent-encoded as in a form, and
// a request whose path has another one is 400 and does nothing. Without the header the
// path counts.
//
// # Indexes
//
// X-Consul-Index is the modify index of the one key asked for, and for a missing key the
// newest index that this server has met, which is never 0 and never falls; after ?stale it
// is 1. A token that may not read all keys gets the newest index that it was told itself.
// That of a prefix is an index of its own, which names what is under it: it grows with
// each change, deletions included, for who passes it on, and every agent knows it. No key
// has it: to change a key under a condition, take the key's ModifyIndex. A PUT answers with
// the new modify index in X-Chord-Index, and so does the making of a session; after a lost
// cas it is the one that the key has, so that a stale read which shows it is new enough.
//
// # Errors
//
// The body is text. The header X-Chord-Error-Code names the backend's code, and
// X-Chord-Error-Key, X-Chord-Error-Message (both percent-encoded),
// X-Chord-Answered and X-Chord-Owners carry the rest, so that Client rebuilds
// the same backend.Error. A lost cas is 200 with the body false, as in Consul,
// and has the same headers; so does a 409 of /v1/txn. Where the error is about
// operations of a transaction, X-Chord-Error-Ops counts them, and the body has them
// in JSON: {"Ops":[{"Op":0,"Code":3,"Key":"k","Message":"..."}]}.
//
//	400 invalid, read-only transaction    403 unauthorized, cross-origin, not our Host
//	401 the ring has no tokens
//	404 no such key, no such endpoint     405 method, with Allow
//	409 conflict outside cas, transaction conflict or done, fenced, lock lost
//	413 too large
//	500 unknown outcome, internal, session invalid, a flags or cas that is no number,
//	    a TTL, Behavior or check that can not be, another datacenter than dc1
//	503 no quorum, not ready, closed, too many requests; with Retry-After
//
// No quorum is 503, where Consul says 500 "No cluster leader": 503 is what load
// balancers understand, and it can not be taken for a fault of the server.
// Consul's own Go client retries the reads of a lock's watch on 500 only.
//
// # Our part
//
//	GET  /debug/pprof/NAME       Go's profiles: heap, goroutine and so on, with debug; and
//	                             profile, of the processor, with seconds, 30 at most
//	GET  /v1/health              200 when serving, else 503, with the reason
//	GET  /v1/ring                backend.Ring
//	GET  /v1/ring/locate/KEY     backend.Location
//	GET  /v1/ring/status         a backend.Status of each member that answers, by its ID
//	POST /v1/ring/remove         backend.RemoveRequest; backend.RemoveReport
//	POST /v1/ring/verify         backend.VerifyQuery; backend.VerifyPage
//	GET  /v1/agent/recent        Recent: requests, how long they took, errors, and syncs
//	GET  /v1/chord/locks/SESSION the keys that a session holds, as a list, without values
//	GET  /v1/chord/list          prefix, separator, after, limit, values
//	GET  /v1/chord/limits        backend.Limits, as this API applies them, and the
//	                             backend.Capability that it carries, as a number
//	GET  /v1/chord/watch         key or prefix, after: backend.Watcher's Watch
//	POST /v1/chord/pop/KEY       reads and deletes a key; 404 when there is none
//	POST /v1/chord/popitem       the same with any key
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
// A request in JSON has at most 512 KiB, 16 MiB for /v1/chord/txn, and no fields but
// those of its struct. One that is not a transaction has at most 4,096 values.
// A page of a verification is of 10,000 keys at most.
//
// A plain PUT takes ?expires_after with a duration, "30s", after which the key is to
// disappear. PUT and DELETE of keys, tx/put and tx/delete take the fence of a lock as
// ?fence_key and ?fence_token; a pop has none and refuses them.
// An entry has its ExpiresAfter and its LockToken, of which a fence is made, when it
// has them.
//
// An interactive transaction is one of this agent. At most 256 are open, further ones
// are 503; one that is left alone for ten minutes is rolled back, and all are when the
// agent stops. Nothing orders its requests but their answers: who gives up a tx/put or
// tx/delete before its answer must roll back, since it may arrive after the next one.
//
// The header X-Chord-Timeout (a Go duration, "1.5s") says how long the caller
// will wait. It becomes the deadline of the backend's call, within
// Config.MaxTimeout, and the response repeats what was granted. A body has to arrive
// within Config.RequestTimeout all the same.
package httpapi
