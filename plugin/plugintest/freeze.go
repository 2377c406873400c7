package plugintest

import (
	"context"
	"errors"
	"os"
	"sync"
)

// Freeze pauses the process of member i until thaw is called, as when its machine is suspended. Its connections stay
// open, but nothing answers, and the calls of its client wait. Unlike a host in production, the client does not replace the
// plugin. Kill and Restart end a freeze too.
func (r *Ring) Freeze(i int) (thaw func()) {
	r.t.Helper()
	m := r.member(i)
	r.inject("freeze", i, (*member).freeze)
	process := m.frozen.Load()
	return sync.OnceFunc(func() {
		stillFrozen := m.frozen.CompareAndSwap(process, nil)
		if !stillFrozen {
			return
		}
		r.log.Info("plugintest: thaw " + m.name)
		err := resumeProcess(process)
		if err != nil {
			r.t.Errorf("plugintest: thaw %s: %v", m.name, err)
		}
	})
}

func (m *member) freeze(context.Context) error {
	if m.killed.Load() || m.frozen.Load() != nil {
		return errors.New("it is already killed or frozen")
	}
	if err := m.client.Err(); err != nil {
		return err
	}
	process, err := os.FindProcess(m.client.PID())
	if err != nil {
		return err
	}
	m.frozen.Store(process)
	return pauseProcess(process)
}
