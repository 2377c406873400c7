//go:build nodesim

package nodesim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"
)

// policy is how an orchestrator starts and stops copies.
type policy struct {
	// volumes is "discarded", "memory", or "kept", with which a copy returns under its name.
	volumes string
	// surge and unavailable are how far a rollout may exceed the size, and fall short of it with ready copies.
	surge, unavailable int
	// kills is set if copies get no chance to hand over.
	kills bool
	// awaitsExit is set if a copy counts toward the size until its process has ended.
	awaitsExit bool
	// hasty is set if a copy counts as ready once it serves, even as a client.
	hasty bool
	// drain is the longest time that a host needs before it closes its plugin, and grace when it is killed.
	drain, grace time.Duration
	// probe is the interval of the readiness probes.
	probe time.Duration
}

// orchestrator runs the copies of a service as a Deployment, a StatefulSet or an autoscaling group does. It sees only
// their readiness.
type orchestrator struct {
	*callers
	policy
	size, version int
	pods          []*pod
	// onStart and onScaleDown are called with the copies that are about to start or stop together.
	onStart, onScaleDown func([]*machine)
	// spare holds the machines whose volumes outlast a scale-down.
	spare []*machine
	// stopErrors holds what the copies have reported when they were closed.
	stopErrors []error
	stopping   sync.WaitGroup
}

type pod struct {
	*machine
	version             int
	terminating, exited bool
}

func (o *orchestrator) ready(p *pod) bool {
	if p.terminating || !p.up() {
		return false
	}
	status := p.proc.node.Health()
	return status.Ready() || o.hasty && status.State == "serving"
}

func (o *orchestrator) podsWhere(f func(*pod) bool) (some []*pod) {
	for _, p := range slices.Clone(o.pods) {
		if !p.exited && f(p) {
			some = append(some, p)
		}
	}
	return some
}

func (o *orchestrator) active() []*pod {
	return o.podsWhere(func(p *pod) bool { return !p.terminating })
}

// startPod starts a copy at a new address, on a kept volume if there is one.
func (o *orchestrator) startPod() *machine {
	var m *machine
	if last := len(o.spare) - 1; last >= 0 {
		m, o.spare = o.spare[last], o.spare[:last]
		m.gone = false
	} else {
		m = o.add("-")
		m.founder, m.memory = true, o.volumes == "memory"
	}
	m.ip = fmt.Sprint("127.0.2.", len(o.pods)+1)
	o.pods = append(o.pods, &pod{machine: m, version: o.version})
	go func() {
		time.Sleep(rand.N(time.Second))
		m.start()
	}()
	return m
}

// terminate ends a copy in the background.
func (o *orchestrator) terminate(p *pod) {
	p.terminating = true
	o.stopping.Go(func() {
		for !p.up() {
			time.Sleep(100 * ms)
		}
		if o.kills {
			pick(p.proc.kill, p.proc.powerOff)()
		} else {
			o.closeInGrace(p.proc)
		}
		p.gone, p.exited = true, true
		if o.volumes == "kept" {
			o.spare = append(o.spare, p.machine)
		}
	})
}

// closeInGrace does what a host does after SIGTERM.
func (o *orchestrator) closeInGrace(p *process) {
	o.logf("TERM %s", p)
	defer time.AfterFunc(o.grace, p.kill).Stop()
	time.Sleep(rand.N(o.drain))
	if p.dead {
		return
	}
	err := p.node.Stop(context.Background())
	if err != nil && !p.dead {
		o.logf("CLOSE %s: %v", p, err)
		o.stopErrors = append(o.stopErrors, err)
	}
	p.stop()
}

// reconcile takes one step toward the size and the version, and reports whether they have been reached.
func (o *orchestrator) reconcile() (done bool) {
	active := o.active()
	outdated := o.podsWhere(func(p *pod) bool { return !p.terminating && p.version != o.version })
	current := len(active) - len(outdated)
	if current > o.size {
		rand.Shuffle(len(active), func(i, j int) { active[i], active[j] = active[j], active[i] })
		var surplus []*machine
		for _, p := range active[o.size:] {
			surplus = append(surplus, p.machine)
			o.terminate(p)
		}
		o.onScaleDown(surplus)
		return false
	}
	counted := len(active)
	if o.awaitsExit {
		counted = len(o.podsWhere(func(*pod) bool { return true }))
	}
	var started []*machine
	for range min(o.size-current, o.size+o.surge-counted) {
		started = append(started, o.startPod())
	}
	o.onStart(started)
	ready := o.podsWhere(o.ready)
	for _, p := range outdated {
		if len(ready) > o.size-o.unavailable && slices.Contains(ready, p) {
			ready = slices.DeleteFunc(ready, func(other *pod) bool { return other == p })
			o.terminate(p)
		}
	}
	return len(outdated) == 0 && len(ready) == o.size
}

// converge reconciles until the service has its size and version, and the old copies have ended.
func (o *orchestrator) converge(bound time.Duration) {
	for end := o.now() + bound; !o.reconcile(); time.Sleep(o.probe) {
		if o.now() > end {
			o.failf("progress", "after %v, %d of %d copies are ready", bound, len(o.podsWhere(o.ready)), o.size)
		}
	}
	o.stopping.Wait()
}
