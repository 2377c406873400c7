package store

import (
	"context"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// TestCutsDoNotWaitForReclaim opens, reads and closes a cut, and loads a key, while Reclaim is blocked
// writing a table.
func TestCutsDoNotWaitForReclaim(t *testing.T) {
	var stall atomic.Bool
	var once sync.Once
	stalled, resume := make(chan struct{}), make(chan struct{})
	fs := errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if stall.Load() && op.Kind == errorfs.OpCreate && strings.HasSuffix(op.Path, ".sst") {
			once.Do(func() { close(stalled) })
			<-resume
		}
		return nil
	}))
	s, err := Open(Options{Dir: "data", FS: fs})
	require.NoError(t, err)
	defer s.Close()
	put(t, s, "key", cellOf(1, 100))

	var running sync.WaitGroup
	defer running.Wait()
	defer close(resume)
	stall.Store(true)
	running.Go(func() { assert.NoError(t, s.Reclaim(context.Background())) })
	<-stalled

	done := make(chan struct{})
	running.Go(func() {
		defer close(done)
		cut, err := s.Cut()
		if !assert.NoError(t, err) {
			return
		}
		page, err := cut.Skim(context.Background(), SkimOptions{}, func(*Row) error { return nil })
		assert.NoError(t, err)
		assert.Equal(t, 1, page.Looked)
		cut.Close()
		_, _, err = s.Load("key")
		assert.NoError(t, err)
	})
	select {
	case <-done:
	case <-time.After(20 * time.Second):
		t.Error("a cut waits for Reclaim")
	}
}

// TestCutCloseWaitsForItsReaders checks that it is safe to close a cut or its store while the cut is being
// read, and that later reads fail.
func TestCutCloseWaitsForItsReaders(t *testing.T) {
	s, err := Open(Options{Dir: "data", FS: vfs.NewMem()})
	require.NoError(t, err)
	put(t, s, "key", cellOf(1, 100))
	var running sync.WaitGroup
	for i := range 8 {
		cut, err := s.Cut()
		require.NoError(t, err)
		running.Go(func() {
			for {
				page, err := cut.Skim(context.Background(), SkimOptions{}, func(*Row) error { return nil })
				if err != nil {
					return
				}
				assert.Equal(t, 1, page.Looked)
			}
		})
		if i%2 == 0 {
			running.Go(cut.Close)
		}
	}
	assert.NoError(t, s.Close())
	running.Wait()
}
