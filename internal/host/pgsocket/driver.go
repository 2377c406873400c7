package pgsocket

import (
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/internal/problem"
)

// The drivers that the names of prepared statements reveal.
const (
	otherDriver int32 = iota
	pgx4
	pgx5
)

func driverOf(statementName string) int32 {
	switch {
	case strings.HasPrefix(statementName, "lrupsc_"):
		return pgx4
	case strings.HasPrefix(statementName, "stmtcache_"):
		return pgx5
	}
	return otherDriver
}

// pgx 4 does not check an idle connection before a read, and a host seals itself if one fails during its takeover. After
// a restart of the agent, the host's first request for the lock discards safeIdleConns dead connections. Any others
// stay at the bottom of its pool, where nothing that the agent does can reach them.
const (
	safeIdleConns = 2
	// minIdleTime tells a connection in the pool from one that a busy host is about to use or close.
	minIdleTime = 5 * time.Second

	unsafePool = "the server on postgres_socket has an old driver, and keeps idle connections. After a restart of this " +
		"agent, it would seal itself when it takes over. Remove max_idle_connections from its storage stanza, and restart it"
)

// poolWarnings returns what status says about the host's pool. The caller holds s.mu.
func (h *host) poolWarnings() []problem.Problem {
	idle := 0
	for c := range h.conns {
		since := c.idleSince.Load()
		if c.driver.Load() == pgx4 && since != 0 && time.Since(time.Unix(since, 0)) > minIdleTime {
			idle++
		}
	}
	if idle > safeIdleConns {
		return []problem.Problem{problem.ServerIdleConnections.New(unsafePool)}
	}
	return nil
}
