package agent

import (
	"context"

	"github.com/hashicorp/go-hclog"

	"github.com/chord-plugin/chord-plugin/agent/internal/agent"
	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
)

// A Node runs in the process that called [Embed]. It also implements the other optional interfaces of package backend.
type Node interface {
	backend.Backend
	backend.Transactional
	// Status reports the state of the node and of its ring.
	Status(context.Context) (*ringadmin.Status, error)
	// Done is closed when the node has stopped, and Err then says why.
	Done() <-chan struct{}
	Err() error
}

// Embed starts a node in this process. The settings are those of docs/settings.md, and the environment does not
// apply. The node reports version to its peers.
//
// Embed returns once the node is listening, and operations block until the node is part of a ring. Invalid
// settings yield a backend.Invalid error. The context does not bound the lifetime of the node; call Close to stop it.
func Embed(ctx context.Context, settings map[string]string, logger hclog.Logger, version string) (Node, error) {
	node, err := agent.OpenForHost(ctx, settings, nil, agent.Embedded, logger, version)
	if err != nil {
		return nil, err
	}
	return node.ForHost(), nil
}
