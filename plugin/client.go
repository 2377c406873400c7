package plugin

import (
	"context"
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/host/supervisor"
	"github.com/chord-plugin/chord-plugin/plugin/internal/testhook"
)

const (
	// restartTimeout bounds the configuration of a restarted plugin, which opens its data directory, and each call that
	// the supervisor makes to it.
	restartTimeout = 2 * time.Minute
	// maxFailedStarts is after how many failed starts in a row a client stops. The pauses between them add up to a minute.
	maxFailedStarts = 7
)

// Client is a backend that runs in a plugin process. Open creates it. It is safe for concurrent use.
//
// A plugin that answers nothing for 20 seconds is killed.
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
	cfg.Path, err = findBinary(cfg.Path)
	if err != nil {
		return nil, err
	}
	if cfg.Restart {
		return openSupervised(ctx, cfg, hooks)
	}
	only, err := start(ctx, cfg, "", hooks)
	if err != nil {
		return nil, err
	}
	return &Client{only: only}, nil
}

func openSupervised(ctx context.Context, cfg Config, hooks testhook.Hooks) (*Client, error) {
	origin, err := newOrigin(cfg.Path)
	if err != nil {
		return nil, backend.Errorf(backend.Invalid, "", "plugin %s: %w", cfg.Path, err)
	}
	first, err := start(ctx, cfg, origin.workDir, hooks)
	if err != nil {
		origin.binary.Close()
		return nil, err
	}
	origin.recordDataDir(cfg.Configuration["data_dir"])
	restart := func(ctx context.Context) (supervisor.Process, error) {
		same, err := origin.apply(cfg)
		if err != nil {
			return nil, err
		}
		ctx, cancel := context.WithTimeout(ctx, cfg.StartTimeout+restartTimeout)
		defer cancel()
		return start(ctx, same, origin.workDir, hooks)
	}
	return &Client{supervisor: supervisor.New(first, supervisor.Config{
		Subject:         "the plugin",
		Start:           restart,
		Release:         origin.binary.Close,
		MaxFailedStarts: maxFailedStarts,
		HasRing:         slices.Contains(first.info.Capabilities, capabilityAdmin),
		Timeout:         restartTimeout,
		Pause:           hooks.Pause,
		Log:             cfg.Logger,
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

// Close stops the plugin's node, and waits until its process is gone. Closing twice is not an error.
//
// A member that leaves its ring first hands its keys over, so Close can take as long as the plugin has announced for
// that. It returns an error if the stop loses data or the quorum, or if the plugin fails meanwhile. A plugin that overruns
// its time is killed.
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
	//   - "admin": it serves ringadmin.Admin.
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
