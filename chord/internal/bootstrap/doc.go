// Package bootstrap gets a starting node its first configuration. A new node joins a ring that gossip
// reports, or bootstraps one with the other expected members by single-decree Paxos (discover.go,
// propose.go, vote.go). A member that restarts rejoins once its peers confirm that its data directory is
// not stale (rejoin.go, incarnation.go); package chord/internal/protocol/restart is that check. A node
// without data gives up a ring in memory that is lost, so that a new one can start (lost.go, missing.go).
package bootstrap
