// Package httpapi provides an HTTP API for a backend, compatible with Consul's key/value API, and a client
// for it. [New] returns the handler, and [NewClient] the client. In the repository, docs/http-api.md specifies
// each route, and docs/consul.md lists the differences from Consul.
//
// # Backends
//
// The handler serves what its backend supports. Routes that need transactions or sessions return 400 if the
// backend has none. If the backend cannot watch, every blocking read of keys returns at once. There can be ACL
// tokens only if the backend is a [Recorder].
//
// # Timeouts
//
// The header X-Chord-Timeout sets the deadline of the backend call, capped at Config.MaxTimeout. The request's
// body must still arrive within Config.RequestTimeout.
//
// # Browsers
//
// A web page can make a browser send requests to a node on loopback. The server rejects cross-origin
// requests. With Config.Hosts it also rejects requests for unknown host names, because the owner of a name
// can point it at loopback (DNS rebinding).
//
// # The client
//
// [Client] rebuilds each backend.Error from the headers of the response. Its sessions have the semantics of
// package backend and not those of Consul: they live for one TTL or, without one, until they are destroyed.
package httpapi
