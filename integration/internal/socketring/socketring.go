// Package socketring gives agents a PostgreSQL socket, and writes the configuration with which official Vault and
// OpenBao binaries use it.
package socketring

import (
	"fmt"
	"path/filepath"
	"strings"

	"github.com/chord-plugin/chord-plugin/integration/cluster"
)

const (
	// NoCache is the strict choice for a server's configuration, outside the storage stanza.
	NoCache = "disable_cache = true"
	// HA and Pool are the keys that both guides put in the stanza, besides connection_url.
	HA   = `ha_enabled = "true"`
	Pool = "max_parallel = 1000"
	// IdleConnections is in the guide for OpenBao.
	IdleConnections = "max_idle_connections = 128"
)

// New prepares a ring whose members each have a socket. The caller must close it.
func New(cfg cluster.Config) (*cluster.Cluster, error) {
	ring, err := cluster.New(cfg)
	if err != nil {
		return nil, err
	}
	for _, m := range ring.Members {
		m.ExtraArgs = Args(Dir(m))
	}
	return ring, nil
}

// Dir returns the directory of a member's socket.
func Dir(m *cluster.Member) string { return m.DataDir + ".run" }

// Args returns the arguments that give an agent a socket in dir.
func Args(dir string) []string {
	return []string{"-postgres-socket", filepath.Join(dir, ".s.PGSQL.5432")}
}

// Stanza returns the documented storage stanza for the socket in dir. server is the path of Vault or OpenBao.
func Stanza(server, dir string) string {
	if strings.Contains(filepath.Base(server), "bao") {
		return Block("storage", dir, HA, Pool, IdleConnections)
	}
	return Block("storage", dir, HA, Pool)
}

// Block returns a block such as storage or storage_source for the socket in dir, with only the given lines.
func Block(kind, dir string, lines ...string) string {
	rest := strings.Join(lines, "\n  ")
	return fmt.Sprintf("%s \"postgresql\" {\n  connection_url = %q\n  %s\n}", kind, "host="+dir, rest)
}
