// Package blocking implements Consul's blocking queries for a backend whose indexes are not totally ordered,
// such as a ring.
//
// A client sends the index of its last response to whichever agent a load balancer picks. That agent must
// tell from the index alone whether the client has the current state, and must respond to a change with a
// higher index, because clients treat a lower one as a reset. key.go defines such an index for a key, and
// state.go for a listing. indexes.go remembers the indexes that an agent has issued.
//
// All queries for the same listing share one follower (followers.go), which reads the backend's change feed
// (follower.go) and keeps a copy of the listing up to date (mirror.go, listing.go).
package blocking
