//go:build nodesim

package nodesim

import (
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/armon/go-metrics"
	"github.com/hashicorp/go-hclog"

	"github.com/chord-plugin/chord-plugin/chord"
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/vote"
	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/internal/base/env"
	"github.com/chord-plugin/chord-plugin/internal/testutil/simnet"
)

// machine outlives the processes that run on it.
type machine struct {
	w               *world
	name, zone, ip  string
	client, founder bool
	// memory is set if its node keeps the data in memory.
	memory bool
	// The installed version supports the ring levels from baseLevel to level.
	baseLevel, level int
	disk             disk
	// lag is added to each packet, and skew to the wall clock.
	lag, skew time.Duration
	link      link
	proc      *process
	// busy is set while a fault has the machine, and gone if it will never run again.
	busy, gone bool
	// harmed is set once it may have lost data, and lastFault is when its last fault ended.
	harmed    bool
	lastFault time.Duration
	// heldLevel is its max_ring_level.
	heldLevel int
}

// process is one run of a node.
type process struct {
	*machine
	host *simnet.Host
	node *chord.Instance // nil while it starts
	api  *api            // nil until it is first used
	dead bool
	// ending is set from its death until its machine has the disk that it left behind.
	ending bool
	// mayExit is set after a fault that the node answers by stopping.
	mayExit bool
	// lastStalled is when it last waited for a stalled disk.
	lastStalled time.Duration
	// leaving is set once it was asked to leave. It may do so even if the command has failed.
	leaving bool
	syncs   int
}

func (m *machine) String() string { return m.name }

func (m *machine) addr(port int) string { return fmt.Sprint(m.ip, ":", port) }

func (m *machine) up() bool { return m.proc != nil && m.proc.node != nil && !m.proc.dead }

func (m *machine) core() *core.Core { return m.proc.node.Node().Core() }

// add adds a machine, and does not start it. A dash stands for no zone.
func (w *world) add(zone string) *machine {
	n := len(w.machines) + 1
	m := &machine{w: w, name: fmt.Sprint("m", n), zone: strings.Trim(zone, "-"), ip: fmt.Sprint("127.0.1.", n), baseLevel: min(w.level, ring.BaseLevel), level: w.level, disk: newDisk()}
	w.machines = append(w.machines, m)
	return m
}

func (w *world) named(name string) *machine {
	n, _ := strconv.Atoi(name[1:])
	return w.machines[n-1]
}

func (w *world) where(f func(*machine) bool) []*machine {
	return slices.DeleteFunc(slices.Clone(w.machines), func(m *machine) bool { return m.gone || !f(m) })
}

func (w *world) running() []*machine { return w.where((*machine).up) }

func (w *world) others(than ...*machine) []*machine {
	return w.where(func(m *machine) bool { return !slices.Contains(than, m) })
}

// configuration returns the newest one that a running node has, or nil.
func (w *world) configuration() (newest *ring.Configuration) {
	for _, m := range w.running() {
		if !m.up() {
			continue // core takes a lock, so other goroutines have run
		}
		if st := m.core().State(); st != nil && (newest == nil || st.Placement.Configuration().Epoch > newest.Epoch) {
			newest = st.Placement.Configuration()
		}
	}
	return newest
}

// members returns the machines in the newest configuration.
func (w *world) members() []*machine {
	conf := w.configuration()
	return w.where(func(m *machine) bool { return conf != nil && slices.Contains(conf.Names(), m.name) })
}

// form starts a ring with a member for each letter of layout, which is its zone.
func (w *world) form(layout string, withClient bool) {
	w.founders = len(layout)
	for _, zone := range layout {
		w.add(string(zone)).founder = true
	}
	if withClient {
		w.add(layout[:1]).client = true
	}
	w.logf("RING %s, client %v, replicas %d, level %d, reap after %v, %v apart, syncs of %v", layout, withClient, w.replicas, w.level, w.reap, w.far, w.sync)
	together(w.machines, (*machine).start)
	for _, m := range w.machines {
		w.await("progress", time.Minute, m.serves)
		m.lastFault = 0
	}
}

// together calls f for all machines at once, and waits.
func together(machines []*machine, f func(*machine)) {
	var wg sync.WaitGroup
	for _, m := range machines {
		wg.Go(func() { f(m) })
	}
	wg.Wait()
}

func (m *machine) start() {
	if m.proc != nil {
		m.proc.kill() // in case its supervisor has started it meanwhile
		for m.proc.ending {
			time.Sleep(ms)
		}
	}
	w, p := m.w, &process{machine: m, host: m.w.net.Host(m.name)}
	m.proc, w.lastStart, m.lastFault = p, w.now(), w.now()
	w.logf("START %s %s", m, m.zone)
	node, err := chord.Start(p.config())
	switch {
	case p.dead && err == nil:
		node.Close()
	case err != nil:
		p.exited(err)
	default:
		p.node = node
		go func() {
			if <-node.Done(); node.Err() != nil {
				p.exited(node.Err())
			}
		}()
	}
}

func (p *process) exited(err error) {
	switch {
	case p.dead, p.mayExit:
	case p.disk.readFaults > 0:
		go p.restartLater()
	default:
		p.w.failf("progress", "%s has stopped: %v", p, err)
	}
	p.kill()
}

// restartLater does what a supervisor does, unless the machine has been started or removed meanwhile.
func (p *process) restartLater() {
	time.Sleep(2 * time.Second)
	if p.proc == p && !p.gone {
		p.start()
	}
}

func (p *process) config() chord.Config {
	w := p.w
	cfg := chord.Config{
		Name: p.name, Zone: p.zone, DataDir: dataDir, ReapAfter: w.reap, Replicas: w.replicas, Floor: w.floor,
		GossipProfile: "lan", GossipAddr: p.addr(gossipPort), MeshAddr: p.addr(meshPort), Logger: p.logger(),
	}
	if p.memory {
		cfg.DataDir, cfg.Memory = "", true
	}
	if *seed%2 == 0 {
		cfg.GossipKeys = [][]byte{make([]byte, 16)}
		cfg.Metrics, _ = metrics.New(&metrics.Config{}, &metrics.BlackholeSink{})
	}
	for _, o := range w.others(p.machine) {
		if !o.client {
			cfg.Seeds = append(cfg.Seeds, o.addr(gossipPort))
		}
	}
	if p.client {
		cfg.Role = chord.RoleClient
	} else if p.founder {
		cfg.Expect = w.founders
	}
	if !p.client {
		cfg.MaxRingLevel, cfg.RestoredDisks = p.heldLevel, w.restoredDisks
	}
	wall := func() time.Time { return time.Now().Add(p.skew + w.timeError) }
	unlimited := func() (uint64, bool) { return 0, false } // The machine's free memory would differ between two runs of a seed.
	e := env.Env{Network: p.host, FS: mount{p.disk.files, p}, Wall: wall, FreeMemory: unlimited}
	return cfg.Simulated(e, p.baseLevel, p.level, p.onMessage, p.onVote)
}

func (p *process) onMessage(m register.Message) {
	if *trace != "" && strings.Contains(m.Key, *trace) {
		p.w.logf("%s gets %s %q: round %d, ballot %v, cell %v", p, m.Kind, m.Key, m.Round, m.Ballot, m.Cell.Accepted)
	}
	p.reached(m.Kind.String())
}

func (p *process) onVote(kind vote.Kind) { p.reached(voteStep(kind)) }

// logger formats even the messages that are not printed, so that -debug does not change the run.
func (p *process) logger() hclog.Logger {
	return hclog.New(&hclog.LoggerOptions{Name: p.name, Level: hclog.Debug, Output: p, DisableTime: true})
}

// Write receives one message of the node's log.
func (p *process) Write(b []byte) (int, error) {
	text := strings.TrimSpace(string(b))
	if line := p.w.line("%s", text); !p.dead && (*verbose || !strings.HasPrefix(text, "[DEBUG]")) {
		os.Stdout.Write(line)
	}
	if _, key, ok := strings.Cut(text, "dropped an unreadable copy during a forced removal: key="); ok {
		p.w.namedLost = append(p.w.namedLost, strings.Trim(key, `"\`))
	}
	for _, step := range ringSteps {
		if strings.Contains(text, step) {
			p.reached(step)
		}
	}
	return len(b), nil
}

// stop is SIGTERM.
func (p *process) stop() {
	if !p.dead && p.node != nil {
		p.node.Close()
	}
	p.end("STOP", p.host.Kill, 100)
}

// kill is SIGKILL.
func (p *process) kill() { p.end("KILL", p.host.Kill, 100) }

// powerOff also loses writes that were not synced, and closes no connection.
func (p *process) powerOff() { p.end("POWER off", p.host.PowerOff, pick(0, 0, 50)) }

func (p *process) end(how string, disconnect func(), unsynced int) {
	if p.dead {
		return
	}
	p.dead, p.ending = true, true
	p.w.logf("%s %s", how, p)
	disconnect()
	p.disk.files = p.disk.image(unsynced)
	p.ending = false
	if p.node != nil {
		go p.node.Close()
	}
	if p.api != nil {
		go p.api.close()
	}
}
