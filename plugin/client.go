package plugin

import (
	"context"
	"os"
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/host/supervisor"
	"github.com/chord-plugin/chord-plugin/plugin/internal/testhook"
)

// restartTimeout bounds the configuration of a restarted plugin, which opens its data directory, and each call that
// the supervisor makes to it.
const restartTimeout = 2 * time.Minute

// Client is a backend that runs in a plugin process. Open creates it. It is safe for concurrent use.
//
// If the plugin dies, all locks are lost, and pending writes fail with backend.UnknownOutcome. With Config.Restart,
// other calls wait for a new process. Without it, they fail with backend.Closed and the reason.
type Client struct {
	// With Config.Restart, supervisor holds the current process. Without it, supervisor is nil, and only is the process.
	supervisor *supervisor.Supervisor
	only       *process
}

func init() {
	testhook.Open = func(ctx context.Context, config any, hooks testhook.Hooks) (any, error) {
		return openClient(ctx, config.(Config), hooks)
	}
}

func openClient(ctx context.Context, cfg Config, hooks testhook.Hooks) (*Client, error) {
	cfg, err := cfg.complete()
	if err != nil {
		return nil, err
	}
	var dir string
	if cfg.Restart { // A relative data_dir must mean the same to every process.
		dir, _ = os.Getwd() // If that fails, no relative path works.
	}
	first, err := start(ctx, cfg, dir, hooks)
	if err != nil {
		return nil, err
	}
	if !cfg.Restart {
		return &Client{only: first}, nil
	}
	cfg.Path = first.path // By the time of a restart, the host may have changed its working directory.
	restart := func(ctx context.Context) (supervisor.Process, error) {
		ctx, cancel := context.WithTimeout(ctx, cfg.StartTimeout+restartTimeout)
		defer cancel()
		return start(ctx, cfg, dir, hooks)
	}
	return &Client{supervisor: supervisor.New(first, supervisor.Config{
		Subject: "the plugin",
		Start:   restart,
		HasRing: slices.Contains(first.info.Capabilities, capabilityAdmin),
		Timeout: restartTimeout,
		Pause:   hooks.Pause,
		Log:     cfg.Logger,
	})}, nil
}

// call calls f with the current process; see supervisor.Call.
func call[T any](ctx context.Context, c *Client, key string, f func(*process) (T, error)) (T, error) {
	if c.supervisor == nil {
		return f(c.only)
	}
	return supervisor.Call(ctx, c.supervisor, key, func(_ context.Context, b backend.Backend) (T, error) { return f(b.(*process)) })
}

// do is like call, for a function without a result.
func do(ctx context.Context, c *Client, key string, f func(*process) error) error {
	_, err := call(ctx, c, key, func(p *process) (struct{}, error) { return struct{}{}, f(p) })
	return err
}

// latest returns the current process or, during a restart, the one that has died.
func (c *Client) latest() *process {
	if c.supervisor == nil {
		return c.only
	}
	return c.supervisor.Latest().(*process)
}

// A lifecycle is whatever decides when a client stops.
type lifecycle interface {
	Done() <-chan struct{}
	Err() error
	Close() error
}

func (c *Client) lifecycle() lifecycle {
	if c.supervisor == nil {
		return c.only
	}
	return c.supervisor
}

// Done returns a channel that is closed when the client has stopped and its process is gone. That happens after Close,
// and when the plugin dies and is not restarted. From then on calls fail with backend.Closed.
func (c *Client) Done() <-chan struct{} { return c.lifecycle().Done() }

// Err returns nil while the client is usable. Once Done is closed, it returns an error with the code Closed that
// says why, such as the plugin's exit status and the failure of its node.
func (c *Client) Err() error { return c.lifecycle().Err() }

// Close closes the plugin's backend, ends its process, and returns the error from closing the backend.
// Closing twice is not an error.
//
// Close waits until the process is gone. That takes a few seconds at most, because a plugin that does not
// exit by itself is killed. The exception is a plugin configured to do something first, such as leaving its
// ring. It gets the time that it announced, up to an hour.
func (c *Client) Close() error { return c.lifecycle().Close() }

// PID returns the ID of the plugin's latest process.
func (c *Client) PID() int { return c.latest().PID() }

// Info describes a plugin.
type Info struct {
	// Version is the human-readable version of the plugin's program.
	Version string
	// Protocol is the negotiated version of the plugin protocol.
	Protocol int
	// Capabilities names the plugin's features beyond backend.Backend:
	//
	//   - "admin": it serves backend.Admin.
	//   - "reshape": it also serves Leave, Remove and Verify, which other plugins reject with Invalid.
	//   - "watch": it is a backend.Watcher.
	//   - "fence-admin": it is a backend.FenceAdmin.
	//
	// Client.Capabilities reports the other optional features of the contract.
	Capabilities []string
}

// Info returns the information that the plugin's latest process has reported.
func (c *Client) Info() Info {
	info := c.latest().info
	info.Capabilities = slices.Clone(info.Capabilities)
	return info
}

// Capabilities implements backend.Describer. It returns the capabilities that the plugin announced, plus
// locks if those are sufficient to implement them. The client rejects calls that need any other capability
// with Invalid.
func (c *Client) Capabilities() backend.Capability { return c.latest().Capabilities() }

// Limits returns the maximum sizes that the plugin's backend accepts.
func (c *Client) Limits() backend.Limits { return c.latest().Limits() }

// MinFencedTTL returns the shortest TTL of a session with backend.SessionOptions.Fenced. It is backend.MinTTL
// if the plugin announces none.
func (c *Client) MinFencedTTL() time.Duration { return c.latest().MinFencedTTL() }
