package plugin

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"sync"
	"syscall"

	"github.com/hashicorp/go-hclog"
	goplugin "github.com/hashicorp/go-plugin"
	"google.golang.org/grpc"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
)

// ServeConfig configures Serve.
type ServeConfig struct {
	// Open opens the backend with the host's configuration. It is called when the host configures the
	// plugin, and again only if it failed. The context bounds the call, not the lifetime of the backend. A
	// *backend.Error reaches the host unchanged; use backend.Invalid for a bad configuration. The returned
	// Admin may be nil. If the backend is a Stopper, it is stopped before it is closed. Required.
	Open func(ctx context.Context, config map[string]string) (backend.Backend, ringadmin.Admin, error)
	// Logger receives the log lines of go-plugin and of this package. It must write hclog's JSON format to
	// standard error, where the host reads it, and must be created before Serve is called. Default: such a
	// logger at level info.
	Logger hclog.Logger
	// Version is the human-readable version of the program.
	Version string
	// LinesUp declares that the backend applies admission control as a ring node does: it runs 256 gets,
	// puts and deletes at a time, and sheds calls that would queue too long with NotReady. A Client then
	// keeps most of that queue in the host, where waiting and shedding are cheaper. Default: the Client
	// sends every call.
	LinesUp bool
}

// Serve is the main function of a plugin. It takes over standard output and standard error, and returns
// when the host ends the plugin, exits, or executes another program. By then the backend has closed or
// has run out of time. It gets five seconds, plus the time that it requests if it is a Stopper.
//
// Serve ignores SIGINT and SIGHUP, because a terminal sends them to the host as well, and the host uses
// SIGHUP to reload its configuration. A service manager likewise sends SIGTERM to both, so Serve goes on
// for as long as the host does, unless a second SIGTERM follows.
//
// Serve returns an error if the process was not started by a host (see Launched) or the backend could not
// be closed.
func Serve(cfg ServeConfig) error {
	if cfg.Open == nil {
		return errors.New("plugin: ServeConfig.Open is not set")
	}
	if !Launched() {
		return fmt.Errorf("plugin: this process was not started by a host: %s is not set to the cookie", Handshake.MagicCookieKey)
	}
	signal.Ignore(syscall.SIGHUP) // go-plugin already ignores SIGINT.
	logger := cfg.Logger
	if logger == nil {
		logger = hclog.New(&hclog.LoggerOptions{Name: "plugin", Level: hclog.Info, Output: os.Stderr, JSONFormat: true})
	}
	s := newService(func(ctx context.Context, config map[string]string) (backend.Backend, ringadmin.Admin, error) {
		// From here on there is a backend to close, so writing a log line to a dead host must not kill the
		// process.
		signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)
		return cfg.Open(ctx, config)
	}, cfg.Version)
	s.linesUp, s.hostGone = cfg.LinesUp, watchLifeline(os.Stdout)

	var server *grpc.Server
	served := make(chan struct{})
	var watching sync.WaitGroup
	goplugin.Serve(&goplugin.ServeConfig{
		HandshakeConfig:  Handshake,
		VersionedPlugins: pluginSet(&backendPlugin{service: s}),
		Logger:           logger,
		GRPCServer: func(opts []grpc.ServerOption) *grpc.Server {
			server = grpc.NewServer(append(opts, serverOptions()...)...)
			watching.Go(func() {
				if s.awaitShutdown(served, logger) {
					server.Stop()
				}
			})
			return server
		},
	})
	err := s.close()
	close(served)
	watching.Wait()
	// The host created this directory for the sockets, and the plugin's own has been removed by now. A host
	// that died cannot remove the directory. Remove deletes it only if it is empty.
	if dir := os.Getenv(goplugin.EnvUnixSocketDir); dir != "" {
		_ = os.Remove(filepath.Join(dir, renewalSocketName))
		_ = os.Remove(dir)
	}
	if server == nil {
		return errors.New("plugin: the plugin could not listen; see the log line above")
	}
	return err
}
