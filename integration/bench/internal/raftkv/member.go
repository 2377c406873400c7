// Package raftkv is a minimal key/value store on hashicorp/raft, the library that Consul, Nomad and Vault
// build on. It uses the library's default settings, keeps its log in raft-boltdb, and serves a subset of
// Consul's HTTP API.
package raftkv

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
)

const (
	// connections and connectTimeout follow the library's documentation.
	connections    = 3
	connectTimeout = 10 * time.Second
	// snapshots is the number of snapshots to retain.
	snapshots = 2
)

// Config configures one member.
type Config struct {
	// Dir is the data directory.
	Dir string
	// HTTP is the address of the member's API, and also its Raft server ID.
	HTTP string
	// Peers maps each member's HTTP address to its Raft address.
	Peers map[string]string
}

// member is a running member.
type member struct {
	raft  *raft.Raft
	state *state
	// ready reports that this member is the leader and has applied all earlier entries.
	ready atomic.Bool
}

// Run runs a member. It returns only on failure.
func Run(cfg Config) error {
	if err := os.MkdirAll(cfg.Dir, 0o700); err != nil {
		return err
	}
	log, err := raftboltdb.NewBoltStore(filepath.Join(cfg.Dir, "raft.db"))
	if err != nil {
		return fmt.Errorf("open the log: %w", err)
	}
	saved, err := raft.NewFileSnapshotStore(cfg.Dir, snapshots, os.Stderr)
	if err != nil {
		return fmt.Errorf("open the snapshots: %w", err)
	}
	transport, err := raft.NewTCPTransport(cfg.Peers[cfg.HTTP], nil, connections, connectTimeout, os.Stderr)
	if err != nil {
		return fmt.Errorf("start the Raft transport: %w", err)
	}
	settings := raft.DefaultConfig()
	settings.LocalID = raft.ServerID(cfg.HTTP)
	var members raft.Configuration
	for id, addr := range cfg.Peers {
		members.Servers = append(members.Servers, raft.Server{ID: raft.ServerID(id), Address: raft.ServerAddress(addr)})
	}
	if err := raft.BootstrapCluster(settings, log, log, saved, transport, members); err != nil {
		return fmt.Errorf("bootstrap the cluster: %w", err)
	}
	m := &member{state: newState()}
	if m.raft, err = raft.NewRaft(settings, m.state, log, log, saved, transport); err != nil {
		return fmt.Errorf("start raft: %w", err)
	}
	go m.trackLeadership()
	return http.ListenAndServe(cfg.HTTP, m.routes())
}

// trackLeadership keeps ready up to date for the life of the process.
func (m *member) trackLeadership() {
	for leads := range m.raft.LeaderCh() {
		// Entries that a previous leader acknowledged may not have been applied yet.
		m.ready.Store(leads && m.raft.Barrier(0).Error() == nil)
	}
}
