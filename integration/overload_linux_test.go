package integration

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/harness/cluster"
	"github.com/chord-plugin/chord-plugin/internal/harness/process"
)

// TestSlowLink checks under load that all members deprioritize a member with a slow link, and use it again
// once the link recovers.
func TestSlowLink(t *testing.T) {
	r := startRing(t, func(c *cluster.Config) { c.Members, c.Proxied = 3, true })
	allSay := func(text string) {
		for _, m := range r.Members {
			r.must(process.Wait(r.ctx, text, func(context.Context) error {
				if !m.Said(text) {
					return fmt.Errorf("%s has not logged it yet", m.Name)
				}
				return nil
			}))
		}
	}
	l := r.startLoad()
	r.Network.Delay(r.Members[0], 100*time.Millisecond)
	allSay(`slow link or disk: members=["a"]`)
	l.Run(time.Second)
	r.Network.Delay(r.Members[0], 0)
	allSay("slow members have recovered")
	r.check(l.Stop())
}

// TestPluginLoadShedding sends a plugin more concurrent writes than it may queue. Each must either succeed
// or be rejected without effect.
func TestPluginLoadShedding(t *testing.T) {
	r := startRing(t, func(c *cluster.Config) { c.Members = 3 })
	host := r.openPlugin("host")
	_, err := host.Put(r.ctx, "serves", nil, backend.PutOptions{})
	r.must(err)
	key := func(i int) string { return fmt.Sprintf("crowd/%05d", i) }
	errs := make([]error, 16_000)
	var wg sync.WaitGroup
	for i := range errs {
		wg.Go(func() { _, errs[i] = host.Put(r.ctx, key(i), nil, backend.PutOptions{}) })
	}
	wg.Wait()
	var served []string
	for i, err := range errs {
		if !errors.Is(err, backend.ErrNotReady) {
			require.NoError(t, err)
			served = append(served, key(i))
		}
	}
	assert.Less(t, len(served), len(errs))
	stored, err := host.List(r.ctx, backend.ListQuery{Prefix: "crowd/"})
	r.must(err)
	require.Equal(t, served, stored.Names())
}
