//go:build nodesim

package nodesim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/vote"
)

// A fault is something that goes wrong with one machine.
type fault struct {
	name string
	// begin injects the fault, which lasts until heal is called.
	begin func(m *machine) (heal func())
}

// with sets a variable until heal is called.
func with[T any](variable *T, value T) (heal func()) {
	before := *variable
	*variable = value
	return func() { *variable = before }
}

// repeating runs step again and again until heal is called.
func repeating(pause time.Duration, step func()) (heal func()) {
	var c crew
	c.loop(1, pause, step)
	return c.stop
}

var (
	powerLoss = fault{"power loss", func(m *machine) func() { m.proc.powerOff(); return m.start }}
	crash     = fault{"crash", func(m *machine) func() { m.proc.kill(); return m.start }}
	shutdown  = fault{"shutdown", func(m *machine) func() { m.proc.stop(); return m.start }}
	isolation = fault{"isolation", func(m *machine) func() { return m.w.isolate(anyPort, m) }}
	stall     = fault{"stalled disk", func(m *machine) func() { return with(&m.disk.stalled, true) }}
	hangUp    = fault{"lost connections", func(m *machine) func() { m.proc.host.Reset(func() bool { return true }); return func() {} }}
	slowDisk  = fault{"slow disk", func(m *machine) func() { return with(&m.disk.syncLag, pick(100*ms, 300*ms, 700*ms)) }}
)

var fullDisk = fault{"full disk", func(m *machine) func() {
	m.disk.free = pick[int64](0, diskSize/6)
	empty := with(&m.disk.full, true)
	return func() {
		m.disk.free = lastingFree // The disk may have been full before.
		empty()
	}
}}

// lastingFree is the free space of a disk that counts as full, but on which its member can restart.
const lastingFree = diskSize / 5

// keepFull fills a disk until heal is called. Other faults can strike the machine meanwhile.
func (m *machine) keepFull() (heal func()) {
	m.w.logf("FULL %s", m)
	m.disk.free = lastingFree
	empty := with(&m.disk.full, true)
	return func() {
		empty()
		m.lastFault = m.w.now()
	}
}

// localFaults leave the other machines healthy. A fault that is listed twice is twice as likely.
var localFaults = []fault{
	powerLoss, powerLoss, crash, shutdown, isolation, stall, slowDisk, slowDisk,
	smallMTU, narrowLink, hangingReads, fullDisk,
	{"crash loop", func(m *machine) func() {
		return repeating(6*time.Second, func() {
			m.proc.powerOff()
			var starting sync.WaitGroup
			starting.Go(m.start)
			time.Sleep(25*ms + rand.N(40*m.w.sync))
			m.proc.powerOff()
			starting.Wait()
			m.start()
		})
	}},
	{"loss of incoming packets", func(m *machine) func() { return m.w.block(m.w.others(m), []*machine{m}, anyPort) }},
	{"loss of outgoing packets", func(m *machine) func() { return m.w.block([]*machine{m}, m.w.others(m), anyPort) }},
	{"blocked gossip port", func(m *machine) func() { return m.w.isolate(gossipPort, m) }},
	{"blocked mesh port", func(m *machine) func() { return m.w.isolate(meshPort, m) }},
	{"cut links", func(m *machine) func() {
		return m.w.partition([]*machine{m}, m.w.where(func(o *machine) bool { return o != m && oneIn(2) }), anyPort)
	}},
	{"flapping link", func(m *machine) func() {
		return repeating(2*time.Second, func() {
			defer m.w.isolate(anyPort, m)()
			time.Sleep(rand.N(4 * time.Second))
		})
	}},
	{"connection resets", func(m *machine) func() {
		return repeating(time.Second, func() { m.proc.host.Reset(func() bool { return oneIn(2) }) })
	}},
	{"slow link", func(m *machine) func() { return with(&m.lag, pick(40*ms, 140*ms)) }},
	{"failing disk", func(m *machine) func() {
		repair := with(&m.disk.broken, true)
		return func() { m.proc.powerOff(); repair(); m.start() }
	}},
	{"clock step", func(m *machine) func() {
		return with(&m.skew, rand.N(pick(100*ms, 5*time.Second, 4*time.Minute, time.Hour, year))*pick[time.Duration](1, -1))
	}},
}

// blackout cuts the power of all machines that no other fault has.
var blackout = spreading(fault{"blackout", func(m *machine) func() {
	all := append(m.w.idle(), m)
	for _, o := range all {
		o.busy = true
	}
	together(all, func(o *machine) { o.proc.powerOff() })
	return func() {
		together(all, func(o *machine) {
			time.Sleep(rand.N(time.Second))
			o.start()
			o.busy = o == m
		})
	}
}})

const year = 365 * 24 * time.Hour

// badTimeServer gives all machines the same wrong time.
var badTimeServer = fault{"bad time server", func(m *machine) func() {
	by := pick(time.Hour, year, -time.Hour, -5*year)
	m.w.timeError += by
	return func() { m.w.timeError -= by }
}}

// driftingClock gains time in steps that are too small to be taken for an error, and is then corrected.
func driftingClock(m *machine) {
	defer m.inject(fault{"drifting clock", func(m *machine) func() { return with(&m.skew, 0) }})()
	for range 15 {
		m.skew += time.Minute
		time.Sleep(35 * time.Second)
	}
}

// split cuts off the machine's zone or, without zones, about half of the ring.
var split = fault{"split", func(m *machine) func() {
	return m.w.isolate(anyPort, m.w.where(func(o *machine) bool { return o == m || o.zone == m.zone && (m.zone != "" || oneIn(3)) })...)
}}

// Faults can be aimed at these steps. Those of a ring change are parts of log messages.
var (
	ringSteps  = []string{"joint=true", "finished copying keys", "joint=false", "dropped keys"}
	writeSteps = []string{"sync", "prepare", "promise", "offer", "accept", "accepted", "forward",
		voteStep(vote.MsgVote), voteStep(vote.MsgVoted), voteStep(vote.MsgClose), voteStep(vote.MsgAsk)}
)

func voteStep(kind vote.Kind) string { return fmt.Sprint("vote message ", kind) }

// reached wakes the fault that waits for a step, if there is one.
func (p *process) reached(step string) {
	if ambush := p.w.ambushes[step]; ambush != nil && !p.dead {
		select {
		case ambush <- p.machine:
		default:
		}
	}
}

// awaitStep returns the next machine to reach a step, or nil after the timeout.
func (w *world) awaitStep(step string, timeout time.Duration) *machine {
	if w.ambushes[step] == nil {
		w.ambushes[step] = make(chan *machine)
	}
	select {
	case m := <-w.ambushes[step]:
		w.logf("STEP %q at %s", step, m)
		return m
	case <-time.After(timeout):
		return nil
	}
}

// idle returns the running machines that no fault has.
func (w *world) idle() []*machine { return w.where(func(m *machine) bool { return m.up() && !m.busy }) }

// inject gives a machine a fault until heal is called.
func (m *machine) inject(f fault) (heal func()) {
	m.busy = true
	m.w.logf("FAULT %s: %s", m, f.name)
	end := f.begin(m)
	return func() {
		m.w.logf("HEAL %s: %s", m, f.name)
		end()
		m.busy, m.lastFault = false, m.w.now()
	}
}

// strike gives a machine a fault for a while. If m is not idle, it picks another one.
func (w *world) strike(m *machine, f fault) {
	idle := slices.DeleteFunc(w.idle(), func(m *machine) bool { return slices.Contains(w.spared, m) })
	if len(idle) == 0 {
		return
	}
	if !slices.Contains(idle, m) {
		m = pick(idle...)
	}
	defer m.inject(f)()
	time.Sleep(rand.N(pick(300*ms, 3*time.Second, 3*time.Second, 15*time.Second)))
	// This outlasts the sessions, and all that a member keeps for its peers. It would also outlast an operator's patience.
	if f.name == blackout.name && !w.operating && oneIn(10) {
		time.Sleep(rand.N(5 * time.Minute))
	}
}

// ambush strikes at one of the steps, or just after it.
func (w *world) ambush(steps []string, kinds []fault) {
	if m := w.awaitStep(pick(steps...), 3*time.Second); m != nil {
		time.Sleep(pick(0, 0, rand.N(w.far), rand.N(10*w.far)))
		w.strike(pick(m, nil), pick(kinds...))
	}
}

// storm injects overlapping faults while during runs, and then heals them. Each storm has only a few kinds of
// fault, so that they meet each other often. Some spare a quorum, which must then keep serving.
func (w *world) storm(aimAt []string, during func()) {
	defer with(&w.spikes, oneIn(2))()
	defer with(&w.preempt, pick(0, 500, 5000))()
	possible := slices.Concat(localFaults, diskFaults)
	sudden := []fault{powerLoss, powerLoss, crash, isolation, isolation, stall, hangUp}
	if minorities := w.minorities(); len(minorities) > 0 && len(minorities[0]) > 0 && oneIn(4) {
		w.logf("STORM only at %v", minorities[0])
		defer with(&w.spared, w.others(minorities[0]...))()
	} else {
		possible = append(possible, relay, relay, relay, blackout)
		for _, f := range []fault{split, blockedMesh, overload, overload, badTimeServer, badTimeServer} {
			possible = append(possible, spreading(f))
		}
		sudden = append(sudden, blackout)
	}
	if members := w.members(); len(members) > 0 && w.spared == nil && oneIn(4) {
		defer pick(members...).keepFull()()
	}
	var kinds []fault
	for range 2 + rand.N(4) {
		kinds = append(kinds, pick(possible...))
	}
	var c crew
	defer c.stop()
	c.loop(1+rand.N(2), 4*time.Second, func() { w.strike(nil, pick(kinds...)) })
	c.loop(1, 2*time.Second, func() { w.ambush(aimAt, sudden) })
	c.loop(1, time.Second, w.probeProgress)
	during()
}
