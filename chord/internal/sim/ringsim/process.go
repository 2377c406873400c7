package ringsim

import (
	"errors"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/sim/scheduler"
)

// process is blocking code that runs on a node. It dies when the node crashes.
type process struct {
	*scheduler.Process
	node *node
	end  time.Duration
}

var errDeadline = errors.New("deadline exceeded")

// spawn runs body as a process on the node, with a deadline of timeout from now.
func (n *node) spawn(timeout time.Duration, body func(p *process)) {
	p := &process{Process: n.sim.kernel.Process(), node: n, end: n.sim.kernel.Now + timeout}
	n.processes[p] = true
	p.begin(func() {
		body(p)
		delete(n.processes, p)
	})
}

// begin starts another coroutine in the process.
func (p *process) begin(body func()) { p.Spawn(body, func() {}) }

// wait calls start and blocks until done is called. It returns false if the timeout expires first.
func (p *process) wait(timeout time.Duration, start func(done func())) bool {
	k := p.node.sim.kernel
	rt, over, ok := k.Current(), false, false
	end := func(succeeded bool) func() {
		return func() {
			if !over && !p.Dead() {
				over, ok = true, succeeded
				k.After(0, rt.Resume)
			}
		}
	}
	k.After(timeout, end(false))
	start(end(true))
	rt.Wait()
	return ok
}
