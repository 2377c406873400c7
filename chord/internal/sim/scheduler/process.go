package scheduler

import "iter"

// Process is a group of coroutines that are killed together. Blocking code runs in coroutines because a
// simulation has only one thread of control.
type Process struct {
	kernel   *Kernel
	dead     bool
	routines map[*Routine]bool
}

// Routine is one coroutine of a process.
type Routine struct {
	process *Process
	next    func() (struct{}, bool)
	stop    func()
	yield   func(struct{}) bool
	then    func()
}

// killed is the panic value that unwinds a coroutine of a killed process.
type killed struct{}

// Process returns a new process without coroutines.
func (k *Kernel) Process() *Process {
	return &Process{kernel: k, routines: map[*Routine]bool{}}
}

// Current returns the running coroutine, or nil.
func (k *Kernel) Current() *Routine { return k.current }

// Spawn schedules body to run as a new coroutine. then is called if body returns, but not if the process is
// killed.
func (p *Process) Spawn(body, then func()) {
	rt := &Routine{process: p, then: then}
	rt.next, rt.stop = iter.Pull(func(yield func(struct{}) bool) {
		defer func() {
			if r := recover(); r != nil && r != (killed{}) {
				panic(r)
			}
		}()
		rt.yield = yield
		body()
	})
	p.routines[rt] = true
	p.kernel.After(0, rt.Resume)
}

// Resume runs the coroutine until its next Wait. Only events may call it.
func (rt *Routine) Resume() {
	p := rt.process
	if p.dead {
		return
	}
	p.kernel.current = rt
	_, waits := rt.next()
	p.kernel.current = nil
	if !waits {
		delete(p.routines, rt)
		rt.then()
	}
}

// Wait suspends the coroutine until Resume is called. Only the coroutine itself may call it.
func (rt *Routine) Wait() {
	if rt.process.dead || !rt.yield(struct{}{}) {
		panic(killed{})
	}
}

// Dead reports whether the process was killed.
func (p *Process) Dead() bool { return p.dead }

// Kill stops the process's suspended coroutines at once, and a running one at its next Wait. Events that
// they have scheduled still run. Kill reports whether the process was alive.
func (p *Process) Kill() bool {
	if p.dead {
		return false
	}
	p.dead = true
	for rt := range p.routines {
		if rt != p.kernel.current {
			rt.stop()
		}
	}
	return true
}

// Done reports whether all coroutines have returned.
func (p *Process) Done() bool { return len(p.routines) == 0 }
