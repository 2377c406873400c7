package plugin

import (
	"context"

	"github.com/hashicorp/go-hclog"

	"github.com/chord-plugin/chord-plugin/agent"
	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/plugin"
)

// target is one of the implementations that are compared.
type target struct {
	name string
	// pids are the other processes whose CPU time counts toward the target.
	pids  []int
	get   func(ctx context.Context, key string) ([]byte, error)
	put   func(ctx context.Context, key string, value []byte) error
	close func() error
}

// nodeSettings configures both the in-process node and the plugin as an in-memory ring of one, so that the
// node itself takes as little time as possible.
func nodeSettings(name string) map[string]string {
	return map[string]string{"name": name, "memory": "true"}
}

// openNode opens the node in this process.
func openNode() (*target, error) {
	n, err := agent.Embed(context.Background(), nodeSettings("in-process"), hclog.NewNullLogger(), "bench")
	if err != nil {
		return nil, err
	}
	return targetOf("in process", n), nil
}

// openPlugin loads the binary as a host does.
func openPlugin(ctx context.Context, binary string) (*target, error) {
	c, err := plugin.Open(ctx, plugin.Config{Path: binary, Configuration: nodeSettings("plugin")})
	if err != nil {
		return nil, err
	}
	return targetOf("plugin", c, c.PID()), nil
}

func targetOf(name string, b backend.Backend, pids ...int) *target {
	return &target{
		name: name, pids: pids, close: b.Close,
		get: func(ctx context.Context, key string) ([]byte, error) {
			e, err := b.Get(ctx, key, backend.GetOptions{})
			if err != nil || e == nil {
				return nil, err
			}
			return e.Value, nil
		},
		put: func(ctx context.Context, key string, value []byte) error {
			_, err := b.Put(ctx, key, value, backend.PutOptions{})
			return err
		},
	}
}
