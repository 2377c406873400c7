package main

import (
	"fmt"
	"net"
	"sync"

	"github.com/hashicorp/go-hclog"

	"github.com/chord-plugin/chord-plugin/internal/agent"
	"github.com/chord-plugin/chord-plugin/internal/pgsocket"
)

// servePostgres serves a Vault or OpenBao server on l, unless that is nil, until stop is first called. Package agent
// cannot do that itself, because hosts that embed a node link it.
func servePostgres(l net.Listener, c *agent.Config, n *agent.Node, logger hclog.Logger) (stop func(), err error) {
	if l == nil {
		return func() {}, nil
	}
	mirrorInHeap.Store(int64(c.PostgresMirrorMemory()))
	server, err := pgsocket.Serve(l, pgsocket.Config{
		Node: n.ForHost(), Agent: c.Name(), Prefix: c.PostgresPrefix(), Stanza: c.PostgresStanza(),
		MaxConns: n.PostgresConns(), Log: logger.Named("postgres"),
	})
	if err != nil {
		return nil, fmt.Errorf("postgres_socket: %w", err)
	}
	n.ReportHost(server.Status)
	return sync.OnceFunc(server.Close), nil
}
