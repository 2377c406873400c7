// Package chanlock provides a mutex that may be held while waiting for a timer or the network.
//
// A goroutine that waits for a sync.Mutex stops the clock of testing/synctest, so a holder that waits for
// time to pass would never release it. Waiting on a channel does not stop the clock.
package chanlock

import "sync"

// Mutex is like sync.Mutex. Its zero value is unlocked.
type Mutex struct {
	once sync.Once
	held chan struct{}
}

func (m *Mutex) slot() chan struct{} {
	m.once.Do(func() { m.held = make(chan struct{}, 1) })
	return m.held
}

// Lock waits until m is free, and locks it.
func (m *Mutex) Lock() { m.slot() <- struct{}{} }

// TryLock locks m if it is free, and reports whether it did.
func (m *Mutex) TryLock() bool {
	select {
	case m.slot() <- struct{}{}:
		return true
	default:
		return false
	}
}

// Unlock unlocks m. It panics if m is not locked.
func (m *Mutex) Unlock() {
	select {
	case <-m.slot():
	default:
		panic("chanlock: unlock of an unlocked mutex")
	}
}
