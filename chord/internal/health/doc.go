// Package health runs the node's health checks (problems.go, gossip.go, zones.go), and reports the state of
// the node, the ring and single keys to operators (status.go, margin.go, ring.go, locate.go).
package health
