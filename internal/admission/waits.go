package admission

import (
	"sync/atomic"

	"github.com/chord-plugin/chord-plugin/backend"
)

// MaxLockWaits is the number of a client's waiting calls from which its locks get no further watch. They poll instead,
// and leave the remaining capacity to the watches of the application.
const MaxLockWaits = 2048

// Waits counts the calls of one client that wait for a change. The zero value is ready for use.
type Waits struct{ atomic.Int64 }

// Enter counts a call, unless limit calls are already waiting. If it succeeds, the caller must call Leave.
func (w *Waits) Enter(key string, limit int) error {
	for {
		waiting := w.Load()
		if waiting >= int64(limit) {
			return backend.Errorf(backend.NotReady, key, "the limit of %d concurrent watches and waits for changes is reached; cancel some", limit)
		}
		if w.CompareAndSwap(waiting, waiting+1) {
			return nil
		}
	}
}

// Leave ends a call.
func (w *Waits) Leave() { w.Add(-1) }
