//go:build guide

package guide

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"
)

// maxWrites limits the secrets that one writer stores through each server.
const maxWrites = 2000

// A writer stores new secrets through all servers, and remembers those that Vault has acknowledged.
type writer struct {
	cluster *cluster
	cancel  context.CancelFunc
	clients sync.WaitGroup

	mu           sync.Mutex
	acknowledged []string
}

// startWriter starts a client for each server, which pauses between its writes.
func (c *cluster) startWriter(t *testing.T, prefix string, pause time.Duration) *writer {
	ctx, cancel := context.WithCancel(t.Context())
	w := &writer{cluster: c, cancel: cancel}
	for _, m := range c.servers {
		w.clients.Go(func() { w.writeTo(ctx, m, prefix, pause) })
	}
	t.Cleanup(w.clients.Wait)
	return w
}

func (w *writer) writeTo(ctx context.Context, m *machine, prefix string, pause time.Duration) {
	for i := 0; i < maxWrites && ctx.Err() == nil; i++ {
		name := fmt.Sprint(prefix, "-", m.address, "-", i)
		err := w.cluster.write(m, name)
		if err == nil {
			w.mu.Lock()
			w.acknowledged = append(w.acknowledged, name)
			w.mu.Unlock()
		}
		if w.cluster.call("Sleep", pause, new(time.Time)) != nil {
			return // The lab has lost its power.
		}
	}
}

func (w *writer) written() []string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.acknowledged)
}

// awaitMore waits until Vault has acknowledged more writes.
func (w *writer) awaitMore(t *testing.T, count int) {
	goal := len(w.written()) + count
	w.cluster.await(t, "writes", func() error {
		missing := goal - len(w.written())
		if missing > 0 {
			return fmt.Errorf("%d of %d are missing", missing, count)
		}
		return nil
	})
}

// stop returns the names of the acknowledged secrets.
func (w *writer) stop() []string {
	w.cancel()
	w.clients.Wait()
	return w.written()
}
