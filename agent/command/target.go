package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/chord-plugin/chord-plugin/agent/internal/agent"
	"github.com/chord-plugin/chord-plugin/agent/internal/bundle"
	"github.com/chord-plugin/chord-plugin/agent/internal/install"
	"github.com/chord-plugin/chord-plugin/agent/internal/ringdir"
	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/httpapi"
)

// A command calls the agent that a flag or a variable selects. Otherwise it calls the first of these that exists:
//
//  1. an agent on the default address, unless the next exists too, which is an error;
//  2. the ring that init has described in the current directory;
//  3. this machine's member;
//  4. the user's default ring;
//  5. the user's one plugin in memory, if the command line is a host's own.

const (
	// byDefault is the source of an address that nothing selects.
	byDefault = "by default"
	// defaultAgentWait is how long a command that changes something waits for an agent on the default address before it
	// turns to another ring. A script may have just started that agent, as for a test of a restore.
	defaultAgentWait = time.Second
	// machineTimeout is how long a machine may take to answer before a command prefers the next one.
	machineTimeout = 2 * time.Second
)

// memberCommands act on the member that they call, so they must not be left to pick one.
var memberCommands = []string{"leave", "compact"}

// A target is the agent that a command calls.
type target struct {
	// from names the source of addr, for errors.
	addr, from string
	// ringDir, if not empty, is a directory of init, which has the default CA and token.
	ringDir string
}

// A knownRing is one that init has described. Ring is nil if dir has none.
type knownRing struct {
	*ringdir.Ring
	dir string
}

func (r knownRing) target(m ringdir.Machine) target {
	return target{addr: m.URL(), from: "from " + filepath.Join(r.dir, ringdir.RingFile), ringDir: r.dir}
}

// findTarget returns the agent to call.
func (a *clientFlags) findTarget() (target, error) {
	if addr, from := a.address(); from != byDefault {
		return a.selected(addr, from), nil
	}
	onDefault := target{addr: a.defaultAddr, from: byDefault}
	here, hereErr := a.ringIn(".")
	usual, usualErr := a.ringIn(ringdir.DefaultLink(a.environ))
	dataDir := cmp.Or(a.environDataDir(), bundle.DataDir)
	_, memberErr := os.Stat(strings.TrimPrefix(agent.SocketAddr(dataDir), "unix://"))
	if errors.Is(memberErr, fs.ErrPermission) {
		onDefault.from += "; for this machine's member, use sudo"
	}
	isHere, isUsual := here.Ring != nil || hereErr != nil, usual.Ring != nil || usualErr != nil
	isStopped := errors.Is(memberErr, fs.ErrNotExist) && install.HasRun()
	member := target{addr: agent.SocketAddr(dataDir), from: "-data-dir"}
	switch {
	case !isHere && memberErr != nil && !isUsual && !isStopped:
		return a.pluginOr(onDefault)
	case a.hasDefaultAgent():
		if here.Ring != nil { // Either guess could write to the wrong ring.
			return target{}, usagef("this directory has the ring %s, but another agent listens on %s, perhaps from a trial. "+
				"Stop that agent, or choose with -http-addr %s or -http-addr %[2]s", here.Name, a.defaultAddr, here.Machines[0].Name)
		}
		if usual.Ring != nil {
			a.announce(fmt.Sprintf("calling the agent on %s, not the ring %s", a.defaultAddr, usual.Name))
		}
		return onDefault, a.checkConsulAddr()
	case hereErr != nil:
		return target{}, hereErr
	case isHere:
		return a.pickMachine(here)
	case memberErr == nil:
		a.announce("calling this machine's member, as with -data-dir " + dataDir)
		return member, nil
	case !isUsual:
		a.announce("this machine's member is not running; see systemctl status chord-plugin, and journalctl -u chord-plugin")
		return member, nil
	case usualErr != nil:
		return target{}, usualErr
	}
	return a.pickMachine(usual)
}

// ringIn returns the ring of a directory, whose name may be empty.
func (a *clientFlags) ringIn(dir string) (r knownRing, err error) {
	if dir != "" {
		r.dir = dir
		r.Ring, err = ringdir.ReadOwn(dir, a.environ)
	}
	return r, err
}

// selected returns the target for an address that the user gave. A machine of a known ring needs no other flag.
func (a *clientFlags) selected(addr, from string) target {
	for _, dir := range []string{".", ringdir.DefaultLink(a.environ)} {
		r, _ := a.ringIn(dir) // The address may have nothing to do with that ring.
		if r.Ring == nil {
			continue
		}
		if m, ok := r.Find(addr); ok {
			return target{addr: m.URL(), from: from, ringDir: dir}
		}
	}
	return target{addr: addr, from: from}
}

// hasDefaultAgent reports whether an agent serves plain HTTP on the default address. Consul's own does not count.
func (a *clientFlags) hasDefaultAgent() bool {
	var wait time.Duration
	if a.verifyServer || slices.Contains(memberCommands, a.command) {
		wait = min(defaultAgentWait, a.timeout/2)
	}
	client, err := httpapi.NewClient(httpapi.ClientConfig{Addr: a.defaultAddr, StartWait: wait})
	if err != nil {
		return false
	}
	defer client.Close() // always nil
	ctx, cancel := context.WithTimeout(a.ctx, a.timeout)
	defer cancel()
	err = client.Check(ctx)
	dial, failed := errors.AsType[*net.OpError](err)
	isAbsent := failed && dial.Op == "dial"
	isForeign := errors.Is(err, errors.ErrUnsupported)
	needsTLS := backend.CodeOf(err) == backend.Invalid
	return !isAbsent && !isForeign && !needsTLS
}

// pickMachine returns the first machine of a ring that is ready, or else the first that answers.
func (a *clientFlags) pickMachine(r knownRing) (target, error) {
	if slices.Contains(memberCommands, a.command) {
		return target{}, usagef("this command acts on one member of the ring %s. Run it on that machine with -data-dir %s, "+
			"or select the machine, as in -http-addr %s", r.Name, bundle.DataDir, r.Machines[0].Name)
	}
	answers, stop, err := a.askMachines(r, min(machineTimeout, a.timeout))
	if err != nil {
		return target{}, err
	}
	defer stop()
	m := r.Machines[bestAnswer(answers)]
	a.picked = r
	a.announce(fmt.Sprintf("calling the ring %s at %s", r.Name, m.Address))
	return r.target(m), nil
}

// bestAnswer returns the index of the machine to call. If none answers, that is 0, and the command itself reports why.
func bestAnswer(answers []pendingStatus) int {
	best := -1
	for i, answer := range answers {
		status, err := answer()
		if err == nil && status.Ready() {
			return i
		}
		// A token that may not read the status can still have the rights for the command.
		hasAnswered := err == nil || errors.Is(err, backend.ErrUnauthorized)
		if hasAnswered && best < 0 {
			best = i
		}
	}
	return max(best, 0)
}

// A pendingStatus waits for the answer of a machine.
type pendingStatus func() (*ringadmin.Status, error)

// askMachines asks all machines of a ring for their status at once. stop ends the requests that are still waiting.
func (a *clientFlags) askMachines(r knownRing, timeout time.Duration) (answers []pendingStatus, stop func(), _ error) {
	var asking sync.WaitGroup
	ctx, cancel := context.WithTimeout(a.ctx, timeout)
	stop = func() {
		cancel()
		asking.Wait()
	}
	for _, m := range r.Machines {
		client, err := a.connect(r.target(m), 0)
		if err != nil {
			stop()
			return nil, nil, err
		}
		answer := sync.OnceValues(func() (*ringadmin.Status, error) {
			defer client.Close() // always nil
			return client.Status(ctx)
		})
		asking.Go(func() { _, _ = answer() }) // The caller gets the same result.
		answers = append(answers, answer)
	}
	return answers, stop, nil
}

// announce says which agent a command has chosen. One that calls repeatedly says so only after a change.
func (a *clientFlags) announce(choice string) {
	if choice != a.announced {
		a.announced = choice
		fmt.Fprintln(a.stderr, choice)
	}
}
