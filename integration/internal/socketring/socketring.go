// Package socketring gives agents a PostgreSQL socket, and writes the configuration with which official Vault and
// OpenBao binaries use it.
package socketring

import (
	"fmt"
	"path/filepath"
	"strings"

	"github.com/chord-plugin/chord-plugin/internal/harness/cluster"
)

const (
	// NoCache is the strict choice for a server's configuration, outside the storage stanza.
	NoCache = "disable_cache = true"
	// HA is the key that both hosts need in the stanza, besides connection_url.
	HA = `ha_enabled = "true"`
	// IdleConnections is in the guide for OpenBao.
	IdleConnections = "max_idle_connections = 128"
)

// A Storage is a type of storage that can use the socket.
type Storage string

// Cockroach is Vault's documented storage. PostgreSQL is OpenBao's, and Vault has it too.
const (
	Cockroach  Storage = "cockroachdb"
	PostgreSQL Storage = "postgresql"
)

// StorageOf returns the documented storage of a server, which is the path of Vault or OpenBao.
func StorageOf(server string) Storage {
	if strings.Contains(filepath.Base(server), "bao") {
		return PostgreSQL
	}
	return Cockroach
}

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
	if StorageOf(server) == PostgreSQL {
		return PostgreSQL.Block("storage", dir, HA, IdleConnections)
	}
	return Cockroach.Block("storage", dir, HA)
}

// Block returns a block such as storage or storage_source for the socket in dir, with only the given lines.
func (s Storage) Block(kind, dir string, lines ...string) string {
	rest := strings.Join(lines, "\n  ")
	return fmt.Sprintf("%s %q {\n  connection_url = %q\n  %s\n}", kind, s, "host="+dir, rest)
}
