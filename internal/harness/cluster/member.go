package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/httpapi"
	"github.com/chord-plugin/chord-plugin/internal/harness/process"
	"github.com/chord-plugin/chord-plugin/internal/testutil/faultnet"
)

// stopTimeout is how long an agent may take to exit after SIGTERM, even on a
// busy machine.
const stopTimeout = time.Minute

// Member is one member of the ring. Its name, data directory and addresses persist across restarts of its
// process. Its methods are not safe for concurrent use.
type Member struct {
	// Name is the member's name.
	Name string
	// Zone is the zone setting for the member's next start. If it is empty, the member has none.
	Zone string
	// DataDir is the member's data directory.
	DataDir string
	// HTTPAddr, GossipAddr and MeshAddr are its listen addresses.
	HTTPAddr, GossipAddr, MeshAddr string
	// Binary overrides Config.Binary for this member.
	Binary string
	// ExtraArgs are appended to Config.Args for this member.
	ExtraArgs []string
	// LogFile receives the member's standard output and standard error.
	LogFile string

	cluster *Cluster
	log     *process.Log
	proxied *faultnet.Member // nil if others reach the member directly
	process *process.Process
	frozen  bool
	served  bool // the current process has been seen serving
	exiting bool // the current process was told to exit
	founder bool
	leaves  int // how often the member was told to leave
	clients []*httpapi.Client
}

// advertiseAddr returns the gossip address at which other nodes reach the member.
func (m *Member) advertiseAddr() string {
	gossip, _ := m.Advertised()
	return gossip
}

// Advertised returns the gossip and mesh addresses at which other nodes reach the member.
func (m *Member) Advertised() (gossip, mesh string) {
	if m.proxied != nil {
		return m.proxied.Advertised()
	}
	return m.GossipAddr, m.MeshAddr
}

// Attach makes the Network treat a process that the caller has started, such as a plugin, as this member.
// The process must listen on the member's addresses and advertise those of Advertised, and the caller stops
// it. Attach all processes before the first partition or delay, which identifies each connection for good.
func (m *Member) Attach(pid int) {
	if m.proxied != nil {
		m.proxied.Attach(pid)
	}
}

// Args returns the arguments that the member is started with.
func (m *Member) Args() []string {
	args := []string{
		"agent", "-name", m.Name, "-data-dir", m.DataDir, "-gossip-addr", m.GossipAddr, "-mesh-addr", m.MeshAddr,
		"-http-addr", m.HTTPAddr,
	}
	if m.founder {
		args = append(args, "-expect", fmt.Sprint(m.cluster.cfg.Founders))
	}
	if m.leaves > 0 {
		args = append(args, "-rejoin", fmt.Sprint(m.leaves))
	}
	if m.Zone != "" {
		args = append(args, "-zone", m.Zone)
	}
	var seeds []string
	for _, other := range m.cluster.Members {
		if other != m {
			seeds = append(seeds, other.advertiseAddr())
		}
	}
	if len(seeds) > 0 {
		args = append(args, "-seeds", strings.Join(seeds, ","))
	}
	if m.proxied != nil {
		gossip, mesh := m.Advertised()
		args = append(args, "-gossip-advertise", gossip, "-mesh-advertise", mesh)
	}
	return append(append(args, m.cluster.cfg.Args...), m.ExtraArgs...)
}

// Start starts the member's process without waiting for it to serve.
func (m *Member) Start() error {
	if m.Running() {
		return fmt.Errorf("member %q is already running", m.Name)
	}
	p, err := process.Start(process.Config{
		Path: cmp.Or(m.Binary, m.cluster.cfg.Binary), Args: m.Args(), Env: process.MinimalEnv(m.cluster.cfg.Dir), Out: m.log,
	})
	if err != nil {
		return fmt.Errorf("start member %q: %w", m.Name, err)
	}
	m.process, m.frozen, m.served, m.exiting = p, false, false, false
	m.Attach(p.PID())
	m.log.Notef("started %s as process %d", m.Name, p.PID())
	return nil
}

// Running reports whether the member has a process, frozen or not.
func (m *Member) Running() bool { return m.process != nil && !m.process.Ended() }

// Done returns a channel that is closed when the member's latest process has exited. The member must have
// been started.
func (m *Member) Done() <-chan struct{} { return m.process.Done() }

// PID returns the ID of the member's latest process, or 0 if it has never been started.
func (m *Member) PID() int {
	if m.process == nil {
		return 0
	}
	return m.process.PID()
}

// Kill sends SIGKILL, which stops the process as abruptly as a power failure.
func (m *Member) Kill() error {
	if !m.Running() {
		return fmt.Errorf("cannot kill member %q: not running", m.Name)
	}
	m.log.Notef("SIGKILL")
	m.exiting = true
	return m.process.Kill()
}

// Stop sends SIGTERM and requires the process to exit with status 0.
func (m *Member) Stop() error {
	if !m.Running() {
		return fmt.Errorf("cannot stop member %q: not running", m.Name)
	}
	m.log.Notef("SIGTERM")
	m.exiting = true
	return m.process.Stop(stopTimeout)
}

// Freeze sends SIGSTOP. The member's connections stay open but get no response.
func (m *Member) Freeze() error {
	if !m.Running() {
		return fmt.Errorf("cannot freeze member %q: not running", m.Name)
	}
	m.log.Notef("SIGSTOP")
	m.frozen = true
	return m.process.Freeze(false)
}

// Thaw resumes a frozen member.
func (m *Member) Thaw() error {
	m.log.Notef("SIGCONT")
	m.frozen = false
	return m.process.Signal(syscall.SIGCONT)
}

// Restart starts the member again and waits until it is serving.
func (m *Member) Restart(ctx context.Context) error {
	if err := m.Start(); err != nil {
		return err
	}
	return m.WaitServing(ctx)
}

// Wipe deletes the data directory of a stopped member.
func (m *Member) Wipe() error {
	if m.Running() {
		return fmt.Errorf("cannot wipe member %q: still running", m.Name)
	}
	m.log.Notef("wiped")
	return os.RemoveAll(m.DataDir)
}

// Client returns a new client for the member's HTTP API. Cluster.Close closes it.
func (m *Member) Client() (*httpapi.Client, error) {
	c, err := httpapi.NewClient(httpapi.ClientConfig{Addr: m.HTTPAddr})
	if err != nil {
		return nil, fmt.Errorf("client of member %q: %w", m.Name, err)
	}
	m.clients = append(m.clients, c)
	return c, nil
}

// sharedClient returns the client that the member's own methods use.
func (m *Member) sharedClient() (*httpapi.Client, error) {
	if len(m.clients) == 0 {
		return m.Client()
	}
	return m.clients[0], nil
}

// Status returns the member's status.
func (m *Member) Status(ctx context.Context) (*ringadmin.Status, error) {
	api, err := m.sharedClient()
	if err != nil {
		return nil, err
	}
	return api.Status(ctx)
}

// WaitServing waits until the member is serving.
func (m *Member) WaitServing(ctx context.Context) error {
	return m.wait(ctx, "to serve", func(s *ringadmin.Status) error {
		if s.State != "serving" {
			return fmt.Errorf("state is %q: %s", s.State, s.Reason)
		}
		return nil
	})
}

// WaitAlive waits until the member is serving and sees n members as alive.
func (m *Member) WaitAlive(ctx context.Context, n int) error {
	return m.wait(ctx, fmt.Sprintf("to see %d alive", n), func(s *ringadmin.Status) error {
		if s.State != "serving" || s.Alive != n {
			return fmt.Errorf("state is %q with %d of %d members alive: %s", s.State, s.Alive, s.Members, s.Reason)
		}
		return nil
	})
}

// WaitDown waits until the member is serving and sees exactly these members as down. Use it instead of WaitAlive
// while some members stop and others return, because the number of live members can then match too early.
func (m *Member) WaitDown(ctx context.Context, down ...*Member) error {
	var want []string
	for _, other := range down {
		want = append(want, other.Name)
	}
	slices.Sort(want)
	return m.wait(ctx, fmt.Sprintf("to see only %v down", want), func(s *ringadmin.Status) error {
		if got := downMembers(s); s.State != "serving" || !slices.Equal(got, want) {
			return fmt.Errorf("state is %q with %v down: %s", s.State, got, s.Reason)
		}
		return nil
	})
}

// downMembers returns the sorted names of the members that a status reports as down.
func downMembers(s *ringadmin.Status) []string {
	if s.Unhealthy == nil {
		return nil
	}
	var down []string
	for _, m := range *s.Unhealthy {
		if m.Condition == "down" {
			down = append(down, m.Name)
		}
	}
	slices.Sort(down)
	return down
}

func (m *Member) wait(ctx context.Context, what string, holds func(*ringadmin.Status) error) error {
	ctx, stop := context.WithTimeout(ctx, m.cluster.cfg.Patience)
	defer stop()
	ended := errors.New("the process has exited")
	err := process.Wait(ctx, fmt.Sprintf("member %q %s", m.Name, what), func(ctx context.Context) error {
		if !m.Running() {
			stop()
			return ended
		}
		s, err := m.Status(ctx)
		if err != nil {
			return err
		}
		m.served = m.served || s.State == "serving"
		return holds(s)
	})
	if err != nil && !m.Running() {
		return fmt.Errorf("member %q exited (%v); end of its log:\n%s", m.Name, m.process.Err(), m.Tail(5))
	}
	return err
}

// Tail returns the last lines of the member's log.
func (m *Member) Tail(lines int) string { return m.log.Tail(lines) }

// Said reports whether text appears in the part of the member's log that is kept in memory.
func (m *Member) Said(text string) bool { return m.log.Contains(text) }

// close stops the member and releases its clients and its log.
func (m *Member) close() error {
	var errs []error
	for _, c := range m.clients {
		errs = append(errs, c.Close())
	}
	if m.Running() {
		if m.frozen || !m.served {
			errs = append(errs, m.process.Kill()) // a frozen or starting process cannot shut down cleanly
		} else {
			errs = append(errs, m.Stop())
		}
	} else if m.process != nil && !m.exiting && !m.process.Killed() {
		errs = append(errs, fmt.Errorf("member %q exited unexpectedly: %v; end of its log:\n%s", m.Name, m.process.Err(), m.Tail(5)))
	}
	return errors.Join(append(errs, m.log.Close())...)
}
