package agent

import (
	"context"
	"errors"
	"maps"
	"net/http"
	"strings"
	"syscall"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord"
	"github.com/chord-plugin/chord-plugin/internal/backup"
	"github.com/chord-plugin/chord-plugin/internal/base/unixsock"
	"github.com/chord-plugin/chord-plugin/internal/format/conftext"
	"github.com/chord-plugin/chord-plugin/internal/problem"
)

const (
	// inUseTimeout is how long a plugin waits for its data directory and its addresses. The plugin of a host
	// that was killed keeps them for up to five seconds.
	inUseTimeout = 10 * time.Second
	// inUsePoll is the pause between two attempts to get them.
	inUsePoll = 500 * time.Millisecond
)

// OpenForHost starts a node from the settings that a host provides. It returns once the node is listening;
// operations block until the node is part of a ring. In a plugin, the environment also applies, and
// log_level sets the level of logger. An invalid configuration yields a backend.Invalid error.
//
// If a plugin's data directory or one of its addresses is in use, OpenForHost retries for inUseTimeout or
// until ctx ends. The context does not bound the lifetime of the node.
func OpenForHost(ctx context.Context, given map[string]string, environ []string, place Place, logger hclog.Logger, version string) (*Node, error) {
	return openForHost(ctx, given, environ, place, nil, nil, logger, version)
}

// OpenPlugin is like OpenForHost, for a plugin that can save snapshots to buckets, and whose logger writes to out.
func OpenPlugin(ctx context.Context, given map[string]string, environ []string, buckets backup.BucketOpener, out *LogWriter, logger hclog.Logger, version string) (*Node, error) {
	return openForHost(ctx, given, environ, InPlugin, buckets, out, logger, version)
}

func openForHost(ctx context.Context, given map[string]string, environ []string, place Place, buckets backup.BucketOpener, out *LogWriter, logger hclog.Logger, version string) (*Node, error) {
	c, err := Load(Layer{Values: joinLists(given), Label: func(key string) string { return key }}, environ, place)
	if err != nil {
		return nil, backend.Errorf(backend.Invalid, "", "%w", err)
	}
	c.OpenBucket, c.LogWriter = buckets, out
	if place == InPlugin {
		logger.SetLevel(c.Level())
		c.usePluginDir(Lookup(environ, unixsock.PluginDirVariable))
	}
	for _, open := range c.Unprotected() {
		logger.Warn("insecure", "because", open)
	}
	m, err := NewMetrics(place)
	if err != nil {
		return nil, err
	}
	n, err := Open(c, logger, m, version)
	if place == InPlugin && isInUse(err) {
		logger.Info("the data directory or an address is in use; waiting in case the previous plugin is still exiting", "at_most", inUseTimeout, "error", err)
		ctx, cancel := context.WithTimeout(ctx, inUseTimeout)
		defer cancel()
		for isInUse(err) && ctx.Err() == nil {
			select {
			case <-time.After(inUsePoll):
				n, err = Open(c, logger, m, version)
			case <-ctx.Done():
			}
		}
	}
	if err != nil {
		return nil, backend.Errorf(backend.Invalid, "", "%w", err)
	}
	if n.httpAddr != "" {
		n.serving.Go(func() {
			if err := <-n.served; !errors.Is(err, http.ErrServerClosed) {
				n.problems.Put("HTTP", problem.HTTPStopped.New("the HTTP API has stopped: %v. Restart the host to serve it again", err))
			}
		})
	}
	return n, nil
}

// joinLists returns a host's settings with its JSON lists in comma-separated form. Only the node knows which of its
// settings are lists.
func joinLists(given map[string]string) map[string]string {
	given = maps.Clone(given)
	for _, s := range Settings {
		if value, ok := given[s.Key]; ok && s.List {
			given[s.Key] = conftext.JoinJSONList(value)
		}
	}
	return given
}

// isInUse reports whether a node failed to start because another process has its data directory or one of
// its addresses. Gossip reports the latter only as text.
func isInUse(err error) bool {
	return errors.Is(err, chord.ErrInUse) || errors.Is(err, unixsock.ErrInUse) || err != nil && strings.Contains(err.Error(), syscall.EADDRINUSE.Error())
}
