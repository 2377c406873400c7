package vaultfleet

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/chord-plugin/chord-plugin/internal/harness/process"
)

// healthTimeout bounds a request for a server's health.
const healthTimeout = 2 * time.Second

// stopTimeout is how long a process may take to exit after SIGTERM.
const stopTimeout = 30 * time.Second

// embeddedMode matches the line of a storage stanza that runs the member in the server's own process.
var embeddedMode = regexp.MustCompile(`(?m)^\s*mode\s*=\s*"embedded"`)

// Server is one Vault server. Its name, directory and addresses persist across restarts of its process and
// its plugin. The methods that start, stop or freeze it are not safe for concurrent use.
type Server struct {
	// Name identifies both the server and its member of the ring.
	Name string
	// Addr is the host and port of Vault's API.
	Addr string
	// RingAddr is the address of its member's HTTP API.
	RingAddr string
	// LogFile receives the output of the server and its plugin.
	LogFile string

	fleet                             *Fleet
	client                            *http.Client // nil means defaultClient
	clusterAddr, gossipAddr, meshAddr string
	clusterProxy, meshProxy           string // empty without a delay
	config                            string // path of the configuration file
	process                           *process.Process
}

// Start starts the server without waiting for it to respond.
func (s *Server) Start() error {
	if s.process != nil {
		if !s.process.Ended() {
			return fmt.Errorf("server %q is already running", s.Name)
		}
		if err := s.process.Close(); err != nil {
			return err
		}
	}
	if err := s.writeConfig(slices.Index(s.fleet.Servers, s)); err != nil {
		return fmt.Errorf("start server %q: %w", s.Name, err)
	}
	p, err := process.Start(process.Config{
		Path: s.fleet.cfg.Vault, Args: []string{"server", "-config", s.config},
		Env: process.MinimalEnv(s.fleet.cfg.Dir), LogFile: s.LogFile, Children: true,
	})
	if err != nil {
		return fmt.Errorf("start server %q: %w", s.Name, err)
	}
	s.process = p
	return nil
}

// writeConfig writes the configuration file of the ith server, as an operator would.
func (s *Server) writeConfig(i int) error {
	var storage string
	if s.fleet.cfg.Storage != nil {
		storage = s.fleet.cfg.Storage(i)
	} else {
		extra := s.fleet.cfg.Stanza
		if s.hasPlugin() {
			extra = fmt.Sprintf("  plugin_path = %q\n%s", s.fleet.cfg.Plugin, extra)
		}
		if s.meshProxy != "" {
			extra = fmt.Sprintf("  mesh_advertise = %q\n%s", s.meshProxy, extra)
		}
		storage = fmt.Sprintf(`storage "chord" {
  name        = %q
  data_dir    = %q
  gossip_addr = %q
  mesh_addr   = %q
  http_addr   = %q
  seeds       = %s
  expect      = %d
%s
}`, s.Name, filepath.Join(s.fleet.cfg.Dir, s.Name), s.gossipAddr, s.meshAddr, s.RingAddr, s.fleet.Seeds(), len(s.fleet.Servers), extra)
	}
	text := fmt.Sprintf(`%s
listener "tcp" {
  address         = %q
  cluster_address = %q
  tls_disable     = true
}
api_addr      = "http://%s"
cluster_addr  = "https://%s"
disable_mlock = true
%s
`, storage, s.Addr, s.clusterAddr, s.Addr, cmp.Or(s.clusterProxy, s.clusterAddr), s.fleet.cfg.Settings)
	return os.WriteFile(s.config, []byte(text), 0o600)
}

// hasPlugin reports whether the server starts a plugin process.
func (s *Server) hasPlugin() bool {
	return s.fleet.cfg.Storage == nil && !embeddedMode.MatchString(s.fleet.cfg.Stanza)
}

// PID returns the ID of the server's process.
func (s *Server) PID() int { return s.process.PID() }

// PluginPID returns the process ID of the server's plugin, which is its only child.
func (s *Server) PluginPID() (int, error) {
	pids, err := process.Children(s.PID())
	if err == nil && len(pids) != 1 {
		err = fmt.Errorf("server %q has children %v, want only its plugin", s.Name, pids)
	}
	if err != nil {
		return 0, err
	}
	return pids[0], nil
}

// Kill sends SIGKILL to the server and waits for it to exit. It returns the PID of the plugin, or 0 if
// there is none. The plugin must notice and exit by itself; see WaitGone.
func (s *Server) Kill() (plugin int, err error) {
	if s.hasPlugin() {
		if plugin, err = s.PluginPID(); err != nil {
			return 0, err
		}
	}
	return plugin, s.process.Kill()
}

// KillPlugin sends SIGKILL to the plugin and returns its PID.
func (s *Server) KillPlugin() (plugin int, err error) {
	if plugin, err = s.PluginPID(); err != nil {
		return 0, err
	}
	return plugin, syscall.Kill(plugin, syscall.SIGKILL)
}

// Stop sends SIGTERM. The server must exit with status 0, and its plugin must exit too.
func (s *Server) Stop(ctx context.Context) error {
	plugins, err := process.Children(s.PID())
	if err != nil {
		return err
	}
	if err := s.process.Stop(stopTimeout); err != nil {
		return fmt.Errorf("stop server %q: %w", s.Name, err)
	}
	for _, plugin := range plugins {
		if err := s.WaitGone(ctx, plugin); err != nil {
			return err
		}
	}
	return nil
}

// WaitGone waits until a plugin process of this server has exited.
func (s *Server) WaitGone(ctx context.Context, pid int) error {
	ctx, cancel := context.WithTimeout(ctx, stopTimeout)
	defer cancel()
	return process.Wait(ctx, fmt.Sprintf("the plugin of server %q to exit", s.Name), func(context.Context) error {
		if process.Exists(pid) {
			return fmt.Errorf("process %d still exists", pid)
		}
		return nil
	})
}

// Freeze sends SIGSTOP to the server, and optionally to its plugin. Connections stay open and the kernel
// accepts new ones, but none gets a response.
func (s *Server) Freeze(withPlugin bool) error { return s.process.Freeze(withPlugin) }

// Thaw resumes a frozen server and its plugin.
func (s *Server) Thaw() error { return s.process.SignalGroup(syscall.SIGCONT) }

// Health returns the HTTP status of sys/health: 200 if the server is active, 429 if it is a standby, 503 if
// it is sealed, and 501 if it is not initialized.
func (s *Server) Health(ctx context.Context) (int, error) {
	ctx, cancel := context.WithTimeout(ctx, cmp.Or(s.fleet.cfg.RequestTimeout, healthTimeout))
	defer cancel()
	a, err := s.Ask(ctx, "", http.MethodGet, "sys/health", nil)
	if err != nil {
		return 0, err
	}
	return a.Status, nil
}

// WaitHealth waits until Health returns one of the allowed statuses.
func (s *Server) WaitHealth(ctx context.Context, allowed ...int) error {
	ctx, cancel := context.WithTimeout(ctx, s.fleet.cfg.Patience)
	defer cancel()
	err := process.Wait(ctx, fmt.Sprintf("the health of server %q to be one of %v", s.Name, allowed), func(ctx context.Context) error {
		if s.process.Ended() {
			cancel()
			return fmt.Errorf("the server exited: %v", s.process.Err())
		}
		status, err := s.Health(ctx)
		if err != nil {
			return err
		}
		if slices.Contains(allowed, status) {
			return nil
		}
		return fmt.Errorf("status is %d", status)
	})
	if err != nil {
		return fmt.Errorf("%w; end of the server's log:\n%s", err, s.tail(20))
	}
	return nil
}

// LogSize returns the size of the server's log in bytes.
func (s *Server) LogSize() int64 {
	info, err := os.Stat(s.LogFile)
	if err != nil {
		return 0
	}
	return info.Size()
}

// Said returns the log lines that contain text, starting at byte offset after.
func (s *Server) Said(after int64, text string) []string {
	logged, err := os.ReadFile(s.LogFile)
	if err != nil {
		return nil
	}
	var lines []string
	for line := range strings.Lines(string(logged[min(after, int64(len(logged))):])) {
		if strings.Contains(line, text) {
			lines = append(lines, strings.TrimSpace(line))
		}
	}
	return lines
}

// WaitSaid waits until text appears in the log from byte offset after, and returns the first matching line.
func (s *Server) WaitSaid(ctx context.Context, after int64, text string) (line string, err error) {
	ctx, cancel := context.WithTimeout(ctx, s.fleet.cfg.Patience)
	defer cancel()
	err = process.Wait(ctx, fmt.Sprintf("server %q to log %q", s.Name, text), func(context.Context) error {
		lines := s.Said(after, text)
		if len(lines) == 0 {
			return errors.New("not logged yet")
		}
		line = lines[0]
		return nil
	})
	return line, err
}

// tail returns the last n lines of the log.
func (s *Server) tail(n int) string {
	lines := s.Said(0, "")
	return strings.Join(lines[max(0, len(lines)-n):], "\n")
}
