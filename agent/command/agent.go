package command

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"github.com/coreos/go-systemd/v22/daemon"
	"github.com/hashicorp/go-hclog"

	"github.com/chord-plugin/chord-plugin/agent/internal/agent"
	"github.com/chord-plugin/chord-plugin/internal/backup/s3"
)

const agentText = `With no settings, the agent runs an in-memory ring of one member on loopback.

Every setting is also available as an environment variable (CHORD_DATA_DIR for
-data-dir; an empty variable counts as unset) and as a key in the -config file
(data_dir = "..."). The order of precedence is flag, environment, file, default.

Signals:
  SIGTERM, SIGINT   Stop the agent. The member keeps its place in the ring unless
                    leave_on_stop says so, its data is in memory, or its pod was
                    scaled away. A second signal exits immediately.
  SIGHUP            Reload the certificates, and the settings that do not require
                    a restart.
  SIGUSR1           Print the metrics of the last minute.

The agent also exits after it has left the ring (see chord-plugin leave).`

// rawFlag records the text of a setting's flag. agent.Load parses it later.
type rawFlag struct {
	setting *agent.Setting
	values  map[string]string
}

func (f *rawFlag) String() string {
	if f.setting == nil {
		return ""
	}
	return f.values[f.setting.Key]
}

func (f *rawFlag) IsBoolFlag() bool { return f.setting != nil && f.setting.Boolean }

func (f *rawFlag) Set(v string) error {
	if before, ok := f.values[f.setting.Key]; ok && f.setting.List {
		v = before + "," + v
	}
	f.values[f.setting.Key] = v
	return nil
}

// addSettingFlags adds a flag for each setting, and returns the layer that receives their values.
func (c *command) addSettingFlags() agent.Layer {
	c.takesSettings = true
	values := map[string]string{}
	for _, setting := range agent.Settings {
		c.flags.Var(&rawFlag{setting: setting, values: values}, setting.Flag(), setting.Usage())
	}
	return agent.Layer{Values: values, Label: func(key string) string { return "-" + strings.ReplaceAll(key, "_", "-") }}
}

func newAgent(s *streams) *command {
	c := newCommand(s, "agent", "", "Run a node with an HTTP API")
	c.text = agentText
	top := c.addSettingFlags()
	c.run = func(ctx context.Context, _ []string) error {
		s.hangup.markAgent()
		// Without a handler, a write to standard output or error ends the process once the reader has exited.
		signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)
		s.log = agent.NewLogWriter(s.stderr)
		s.stdout, s.stderr = agent.NewLogWriter(s.stdout), s.log
		top.ConfigText = s.piped
		load := func() (*agent.Config, error) { return agent.Load(top, s.environ, agent.Standalone) }
		timeout, _ := daemon.SdWatchdogEnabled(false) // 0 unless systemd has asked for it
		dog := startWatchdog(timeout, func(message string) { _, _ = daemon.SdNotify(false, message) })
		defer dog.stop()
		if needsChild(top, s.environ) {
			return s.runAsChild()
		}
		conf, err := load()
		if err != nil {
			return &usageError{err}
		}
		return s.serve(ctx, conf, load, dog)
	}
	return c
}

func (s *streams) underSystemd() bool { return agent.Lookup(s.environ, "NOTIFY_SOCKET") != "" }

// serve runs the agent until ctx is canceled, the member leaves the ring, or the node fails. Only the last
// case is an error.
func (s *streams) serve(ctx context.Context, c *agent.Config, load func() (*agent.Config, error), dog *watchdog) (err error) {
	logger := hclog.New(&hclog.LoggerOptions{Name: c.Name(), Level: c.Level(), Output: s.stderr, JSONFormat: c.JSON()})
	for _, open := range c.Unprotected() {
		logger.Warn("insecure", "because", open)
	}
	if c.JSON() { // the fatal error must be JSON too
		defer func() {
			if err != nil {
				logger.Error("agent exiting", "error", err)
				if errors.Is(err, agent.ErrLeft) {
					err = exitCode(exitUsage)
				} else {
					err = exitCode(exitFailed)
				}
			}
		}()
	}
	m, err := agent.NewMetrics(agent.Standalone)
	if err != nil {
		return err
	}
	defer m.Dump(s.stderr)()

	// A server exits if it finds no socket. From here on, it waits for the node instead.
	postgres, err := c.ListenPostgres()
	if err != nil {
		return err
	}
	if postgres != nil {
		defer postgres.Close()
	}

	c.OpenBucket, c.LogWriter = s3.Open, s.log
	n, err := agent.Open(c, logger, m, version)
	if errors.Is(err, agent.ErrLeft) && s.underSystemd() {
		// The unit restarts the agent after any failure, and exiting before it is ready counts as one.
		logger.Warn("not starting", "reason", err)
		_, _ = daemon.SdNotify(false, daemon.SdNotifyReady) // After an error, systemd tries again.
		return nil
	}
	if errors.Is(err, agent.ErrLeft) {
		return &usageError{err} // this exit code tells a supervisor that a restart will not help
	}
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, n.Close()) }()
	dog.watch(n.Ping)
	defer dog.watch(func() {}) // Closing the store may take any time.
	stopPostgres, err := servePostgres(postgres, c, n, logger)
	if err != nil {
		return err
	}
	defer stopPostgres()
	s.hangup.onReload(func() { n.Reload(load, logger) })
	if err := s.printBanner(c, n, logger); err != nil {
		return fmt.Errorf("print the startup banner: %w", err)
	}
	if _, err := daemon.SdNotify(false, daemon.SdNotifyReady); err != nil { // does not wait for the ring to form
		logger.Warn("failed to notify systemd of readiness", "error", err)
	}
	select {
	case <-ctx.Done():
		logger.Info("received signal, shutting down")
		stopPostgres()
		if n.StopTimeout() == 0 {
			return nil
		}
		// A second signal kills the process.
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), n.StopTimeout())
		defer cancel()
		return n.Stop(ctx)
	case <-n.Done():
		if err := n.Err(); err != nil {
			return fmt.Errorf("node failed: %w", err)
		}
		logger.Info("member left the ring, shutting down")
		return nil
	case err := <-n.Restart():
		return err
	case err := <-n.Served():
		if errors.Is(err, http.ErrServerClosed) {
			return nil
		}
		return fmt.Errorf("HTTP server on %s stopped: %w", n.HTTPAddr(), err)
	}
}

// printBanner prints the agent's identity and listen addresses.
func (s *streams) printBanner(c *agent.Config, n *agent.Node, logger hclog.Logger) error {
	status := n.Health()
	var ring string
	switch {
	case status.RingID != "":
		ring = fmt.Sprintf("%s, epoch %d, %s", status.RingID, status.Epoch, count(status.Members, "member"))
	case status.Unhealthy != nil: // Without a ring, the only condition is this member's own: rejoining.
		ring = "rejoining the one in its data directory"
	default:
		ring = "none yet: " + c.Intention()
	}
	http := "none"
	if n.HTTPAddr() != "" {
		http = n.Scheme() + "://" + n.HTTPAddr()
	}
	postgres := ""
	if status.Host != nil {
		postgres = status.Host.Socket
	}
	if c.JSON() { // all output must be JSON
		fields := []any{"version", versionText(), "name", status.Name, "id", status.ID, "role", status.Role, "gossip", status.GossipAddr, "mesh", status.MeshAddr, "http", http, "data", c.Data(), "ring", ring}
		if status.Zone != "" {
			fields = append(fields, "zone", status.Zone)
		}
		if postgres != "" {
			fields = append(fields, "postgres", postgres)
		}
		logger.Info("started", fields...)
		return nil
	}
	if _, err := fmt.Fprintln(s.stdout, versionText()); err != nil {
		return err
	}
	return printPairs(s.stdout, [][2]string{
		{"  name", status.Name}, {"  id", shortID(status.ID)}, {"  role", status.Role}, {"  zone", status.Zone},
		{"  gossip", status.GossipAddr}, {"  mesh", status.MeshAddr}, {"  http", http}, {"  postgres", postgres},
		{"  data", c.Data()}, {"  ring", ring},
	})
}
