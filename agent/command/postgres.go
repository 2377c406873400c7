package command

import (
	"cmp"
	"fmt"
	"net"
	"sync"

	"github.com/hashicorp/go-hclog"

	"github.com/chord-plugin/chord-plugin/agent/internal/agent"
	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/base/deadman"
	"github.com/chord-plugin/chord-plugin/internal/host/pgsocket"
)

// servePostgres serves a Vault or OpenBao server on l, unless that is nil, until stop is first called. Package agent
// cannot do that itself, because hosts that embed a node link it.
func servePostgres(l net.Listener, c *agent.Config, n *agent.Node, logger hclog.Logger) (stop func(), err error) {
	if l == nil {
		return func() {}, nil
	}
	mirrorInHeap.Store(int64(c.PostgresMirrorMemory()))
	cfg := pgsocket.Config{
		Node: n.ForHost(), Relay: n, Agent: c.Name(), Prefix: c.PostgresPrefix(),
		MaxConns: n.PostgresConns(), IsIndispensable: n.IsIndispensable, Log: logger.Named("postgres"),
	}
	timer, noTimer := deadman.New()
	long, short := c.PostgresLocks(noTimer == nil)
	cfg.Stanza, cfg.ShortTTL = c.PostgresStanza(long), short
	switch {
	case noTimer == nil:
		cfg.Deadman = timer
		cfg.Log.Info("if this agent hangs while its server is active and another could take over, the kernel kills it", "after", cmp.Or(short, long))
	case long < backend.MinTTL:
		cfg.Log.Warn("with this postgres_session_ttl, a server can answer from its cache beside its successor; "+
			"remove the setting, or give the server disable_cache = true", "reason", noTimer)
	default:
		cfg.Log.Info("if this agent hangs, its server stays active until the agent is restarted", "lock_ttl", long, "reason", noTimer)
	}
	server, err := pgsocket.Serve(l, cfg)
	if err != nil {
		return nil, fmt.Errorf("postgres_socket: %w", err)
	}
	n.ReportHost(server.Status)
	return sync.OnceFunc(server.Close), nil
}
