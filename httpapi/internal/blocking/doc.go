// Package blocking implements Consul's blocking queries, without relying on a total order of the backend's
// indexes.
//
// A client sends the index of its last response to whichever agent a load balancer picks. That agent must
// tell from the index alone whether the client has the current state, and must respond to a change with a
// higher index, because clients treat a lower one as a reset. key.go defines such an index for a key,
// prefixes.go and client.go for a listing, and indexes.go for any other response. stamp.go serves the clients that
// pass a modify index instead.
//
// All queries for the same listing share one follower (followers.go, follower.go), which lists the keys again
// (listing.go) when the backend's change feed reports one of them (feed.go). Of a large listing of names, it
// reads only the reported keys (patch.go).
package blocking
