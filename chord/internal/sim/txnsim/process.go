package txnsim

import "github.com/chord-plugin/chord-plugin/chord/internal/sim/scheduler"

// process is a client's operation and its background work, which crash together.
type process struct {
	*scheduler.Process
	// onDeath runs when the process dies.
	onDeath func()
}

func (w *world) process(onDeath func()) *process {
	return &process{w.Process(), onDeath}
}

// kill crashes the process. Calls that it has already sent may still take effect.
func (p *process) kill() {
	if p.Kill() {
		p.onDeath()
	}
}
