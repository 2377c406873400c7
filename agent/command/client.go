package command

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/agent/internal/agent"
	"github.com/chord-plugin/chord-plugin/httpapi"
)

// defaultTimeout is how long a command waits for the agent.
const defaultTimeout = 10 * time.Second

// startWait is how long a command waits for an agent that does not listen yet, because it may have been
// started a moment ago.
const startWait = 3 * time.Second

// consulAddrVariable selects the agent of Consul's own tools.
const consulAddrVariable = "CONSUL_HTTP_ADDR"

// clientFlags holds the flags shared by all commands that call an agent.
type clientFlags struct {
	*streams
	addr        string
	dataDir     string
	timeout     time.Duration
	json        bool
	credentials credentials
	// verifyServer makes the command check that the server is a chord-plugin agent before it modifies
	// anything, because Consul uses the same default port.
	verifyServer bool
	// command is the name of the command, and announced the last choice of an agent that it has printed.
	command, announced string
	// picked is the ring from init, if the command has been left to pick one of its machines.
	picked knownRing
	// defaultAddr is httpapi.DefaultAddr, except in tests.
	defaultAddr string
}

// mutating marks the command as one that modifies state. See verifyServer.
func (a *clientFlags) mutating() *clientFlags {
	a.verifyServer = true
	return a
}

func addClientFlags(s *streams, f *flag.FlagSet) *clientFlags {
	return addClientFlagsTimeout(s, f, defaultTimeout, "Time out after this `DURATION`. Default: "+defaultTimeout.String())
}

// addPollingFlags is like addClientFlags, for a command that polls the agent for as long as it responds.
func addPollingFlags(s *streams, f *flag.FlagSet) *clientFlags {
	return addClientFlagsTimeout(s, f, defaultTimeout, "Time out if the agent is unresponsive for this `DURATION`. Default: "+defaultTimeout.String())
}

// addClientFlagsTimeout is like addClientFlags, with a command-specific default timeout.
func addClientFlagsTimeout(s *streams, f *flag.FlagSet, timeout time.Duration, usage string) *clientFlags {
	a := addConnectionFlags(s, f, timeout, usage)
	f.BoolVar(&a.json, "json", false, "Print the output as JSON")
	return a
}

// addConnectionFlags is like addClientFlagsTimeout, but omits -json.
func addConnectionFlags(s *streams, f *flag.FlagSet, timeout time.Duration, usage string) *clientFlags {
	a := &clientFlags{streams: s, command: f.Name(), defaultAddr: httpapi.DefaultAddr}
	f.StringVar(&a.addr, "http-addr", "", "The agent's `ADDRESS`, as host:port, a URL or unix:///path\nDefault: CHORD_ADDR, then CHORD_HTTP_ADDR, then "+httpapi.DefaultAddr+". If no agent is there, this machine's member or the ring from chord-plugin init. In a program with the plugin built in, finally the user's one plugin in memory")
	f.Func("data-dir", "Call the member, agent or plugin, that stores its data in `DIR` on this machine\nFor a plugin in memory, DIR holds its sockets, and a command that finds no agent names it. This needs no token, but only the member's user and root can do it", func(dir string) error {
		if dir = agent.TrimPath(dir); dir == "" { // probably an unset shell variable
			return errors.New("expected a directory")
		}
		a.dataDir = dir
		return nil
	})
	f.DurationVar(&a.timeout, "timeout", timeout, usage)
	a.credentials.flags(f)
	return a
}

// do calls f with a client for the agent and a context that expires after the timeout.
func (a *clientFlags) do(ctx context.Context, f func(ctx context.Context, agent *httpapi.Client) error) error {
	return a.withClient(func(agent *httpapi.Client) error {
		ctx, cancel := context.WithTimeout(ctx, a.timeout)
		defer cancel()
		return f(ctx, agent)
	})
}

// withClient calls f with a client for the agent. It sets no deadline; f uses withTimeout to bound each
// request.
func (a *clientFlags) withClient(f func(agent *httpapi.Client) error) error {
	if a.timeout <= 0 {
		return usagef("-timeout: invalid value %v; expected a positive duration, such as 10s", a.timeout)
	}
	if a.addr != "" && a.dataDir != "" {
		return usagef("-http-addr and -data-dir both select an agent; give only one of them")
	}
	t, err := a.findTarget()
	if err != nil {
		return err
	}
	agent, err := a.connect(t, min(startWait, a.timeout/2))
	if err != nil {
		return err
	}
	defer agent.Close() // always nil
	if a.verifyServer {
		ctx, cancel := context.WithTimeout(a.ctx, a.timeout)
		defer cancel()
		if err := agent.Check(ctx); err != nil {
			return fmt.Errorf("nothing was changed: %w", err)
		}
	}
	return f(agent)
}

// newClient returns a client for the agent at addr, with the command's credentials. from names the source of
// the address.
func (a *clientFlags) newClient(addr, from string) (*httpapi.Client, error) {
	return a.connect(a.selected(addr, from), 0)
}

// connect returns a client for a target, which waits for an agent that is starting.
func (a *clientFlags) connect(t target, wait time.Duration) (*httpapi.Client, error) {
	addr, from := t.addr, t.from
	_, bare, ok := strings.Cut(addr, "://")
	if !ok {
		bare = addr
	}
	if right := agent.Bracketed(bare); right != "" {
		return nil, usagef("invalid agent address %q (%s); put an IPv6 address in brackets, as in %s", addr, from, right)
	}
	cfg := httpapi.ClientConfig{Addr: addr, From: from, StartWait: wait}
	a.credentials.piped = a.piped
	if err := a.credentials.apply(a.environ, t.ringDir, a.stderr, &cfg); err != nil {
		return nil, &usageError{err}
	}
	client, err := httpapi.NewClient(cfg)
	if err != nil {
		return nil, &usageError{err}
	}
	return client, nil
}

// address returns the agent's address and the source of that address. CHORD_HTTP_ADDR is an agent's listen
// address, so it also works for commands that run on the same machine.
func (a *clientFlags) address() (addr, from string) {
	if a.addr != "" {
		return cmp.Or(agent.TrimSpace(a.addr), a.addr), "-http-addr"
	}
	if a.dataDir != "" {
		return agent.SocketAddr(a.dataDir), "-data-dir"
	}
	for _, name := range []string{agent.AddrVariable, agent.Variable("http_addr")} {
		if addr := strings.TrimSpace(agent.Lookup(a.environ, name)); addr != "" {
			return addr, name
		}
	}
	return httpapi.DefaultAddr, byDefault
}

// environDataDir returns the data directory that the environment gives to an agent, or "".
func (s *streams) environDataDir() string {
	return agent.TrimPath(agent.Lookup(s.environ, agent.Variable("data_dir")))
}

// checkConsulAddr warns if a command is about to call the default address while CONSUL_HTTP_ADDR names
// another. Commands do not follow that variable, because it may name a real Consul server, which must not
// receive this ring's token.
func (a *clientFlags) checkConsulAddr() error {
	other := strings.TrimSpace(agent.Lookup(a.environ, consulAddrVariable))
	switch strings.TrimSuffix(strings.TrimPrefix(other, "http://"), "/") {
	case "", httpapi.DefaultAddr, "localhost:8500":
		return nil
	}
	_, err := fmt.Fprintf(a.stderr, "warning: calling %s, because chord-plugin does not read %s; set %s to choose the agent\n", httpapi.DefaultAddr, consulAddrVariable, agent.AddrVariable)
	return err
}

// withTimeout runs a single request under the command's timeout.
func withTimeout[T any](ctx context.Context, a *clientFlags, f func(ctx context.Context) (T, error)) (T, error) {
	ctx, cancel := context.WithTimeout(ctx, a.timeout)
	defer cancel()
	return f(ctx)
}
