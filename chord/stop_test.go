package chord

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
	"github.com/chord-plugin/chord-plugin/internal/testutil/simnet"
)

// startCopies starts more copies of a service, with the addresses of the running ones as their seeds.
func startCopies(t *testing.T, running []*Instance, n int, change func(*Config)) []*Instance {
	for range n {
		cfg := Config{Name: fmt.Sprint("copy", len(running)), DataDir: "/data", Expect: 3, Floor: 3, GossipKeys: gossipKeys(1)}
		cfg.env.FS = vfs.NewMem()
		for _, other := range running {
			cfg.Seeds = append(cfg.Seeds, other.GossipAddr())
		}
		applyTestDefaults(t, &cfg)
		change(&cfg)
		started, err := Start(cfg)
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, started.Close()) })
		running = append(running, started)
	}
	return running
}

func awaitCopies(t *testing.T, copies []*Instance) {
	for _, c := range copies {
		require.Eventually(t, func() bool { return c.Health().Ready() && c.Health().Members == len(copies) }, time.Minute, 50*time.Millisecond)
	}
}

func stopAndClose(t *testing.T, c *Instance) error {
	defer func() { require.NoError(t, c.Close()) }()
	return c.Stop(t.Context())
}

func TestCopiesThatStopTogetherLeaveInOneChange(t *testing.T) {
	t.Parallel()
	ringtest.Virtual(t, func(t *testing.T) {
		copies := startCopies(t, nil, 7, func(*Config) {})
		awaitCopies(t, copies)
		put(t, copies[0].Node(), "key", "value")
		epoch := copies[6].Epoch()
		errs := make([]error, 4)
		var stops sync.WaitGroup
		for i := range errs {
			stops.Go(func() { errs[i] = stopAndClose(t, copies[i]) })
		}
		stops.Wait()
		require.Equal(t, make([]error, 4), errs)
		awaitCopies(t, copies[4:])
		require.Equal(t, epoch+2, copies[6].Epoch())
		require.Equal(t, "value", get(t, copies[6].Node(), "key"))

		require.NoError(t, stopAndClose(t, copies[4]))
		err := stopAndClose(t, copies[5])
		require.Equal(t, backend.NoQuorum, backend.CodeOf(err))
		require.ErrorContains(t, err, "2 of 3 members are stopping or down (copy4, copy5)")
		require.NoError(t, stopAndClose(t, copies[6]))
		for i, c := range copies {
			require.Equal(t, i < 4, c.Left(), "three directories keep the data")
		}
	})
}

func TestLastCopyInMemoryReportsTheLoss(t *testing.T) {
	t.Parallel()
	ringtest.Virtual(t, func(t *testing.T) {
		copies := startCopies(t, nil, 3, func(cfg *Config) { cfg.DataDir, cfg.Memory, cfg.actDurable = "", true, false })
		awaitCopies(t, copies)
		require.NoError(t, stopAndClose(t, copies[0]))
		require.NoError(t, stopAndClose(t, copies[1]))
		require.ErrorContains(t, stopAndClose(t, copies[2]), "this stop loses data")
	})
}

func TestNewCopiesWithAnotherKeyFoundNoRing(t *testing.T) {
	t.Parallel()
	ringtest.Virtual(t, func(t *testing.T) {
		copies := startCopies(t, nil, 3, func(*Config) {})
		awaitCopies(t, copies)
		copies = startCopies(t, copies, 3, func(cfg *Config) { cfg.GossipKeys = gossipKeys(2) })
		require.NoError(t, core.Sleep(t.Context(), time.Minute))
		for _, c := range copies[3:] {
			require.Equal(t, "starting", c.Health().State)
			require.Contains(t, c.Health().Reason, "may belong to an existing ring")
		}
	})
}

// The others need a majority of the old members to learn that the change has ended.
func TestStopFailsIfTheOthersMayNotKnowOfIt(t *testing.T) {
	t.Parallel()
	ringtest.Virtual(t, func(t *testing.T) {
		copies := startCopies(t, nil, 4, func(*Config) {})
		awaitCopies(t, copies)
		leaver := copies[0].Node()
		ringtest.SetRoute(t, func(p simnet.Packet) (time.Duration, bool) {
			return ringtest.LinkDelay, leaver.core.State().Member || p.From != "copy0" && p.To != "copy0"
		})
		require.ErrorContains(t, stopAndClose(t, copies[0]), "may not know that this one has left")
		require.False(t, copies[0].Left(), "it keeps its directory")
	})
}

// The first copy to stop takes the silent members out of the ring, which then has only copies that are about to stop.
func TestStopWaitsForCopiesThatAPartitionHasRemoved(t *testing.T) {
	t.Parallel()
	ringtest.Virtual(t, func(t *testing.T) {
		copies := startCopies(t, nil, 6, func(*Config) {})
		awaitCopies(t, copies)
		put(t, copies[0].Node(), "key", "value")
		healed := time.Now().Add(15 * time.Second)
		stays := func(name string) bool { return name == "copy4" || name == "copy5" }
		ringtest.SetRoute(t, func(p simnet.Packet) (time.Duration, bool) {
			return ringtest.LinkDelay, stays(p.From) == stays(p.To) || time.Now().After(healed)
		})
		require.NoError(t, stopAndClose(t, copies[0]))
		require.Equal(t, 3, copies[1].Health().Members)
		var stops sync.WaitGroup
		for _, c := range copies[1:4] {
			stops.Go(func() { assert.NoError(t, stopAndClose(t, c)) })
		}
		stops.Wait()
		require.Eventually(t, func() bool { return copies[5].Health().Ready() }, time.Minute, 50*time.Millisecond)
		require.Equal(t, "value", get(t, copies[5].Node(), "key"))
	})
}

func TestServiceStopsPromptly(t *testing.T) {
	t.Parallel()
	ringtest.Virtual(t, func(t *testing.T) {
		copies := startCopies(t, nil, 5, func(*Config) {})
		awaitCopies(t, copies)
		requirePromptStop(t, copies)
	})
}

// Gossip remembers a dead copy for a day.
func TestServiceStopsPromptlyLongAfterACrash(t *testing.T) {
	t.Parallel()
	ringtest.Virtual(t, func(t *testing.T) {
		copies := startCopies(t, nil, 4, func(*Config) {})
		awaitCopies(t, copies)
		ringtest.SetRoute(t, func(p simnet.Packet) (time.Duration, bool) {
			return ringtest.LinkDelay, p.From != "copy3" && p.To != "copy3"
		})
		require.NoError(t, copies[3].Close())
		require.NoError(t, core.Sleep(t.Context(), 3*time.Minute))
		awaitCopies(t, copies[:3])
		requirePromptStop(t, copies[:3])
	})
}

// requirePromptStop stops all copies at almost the same time.
func requirePromptStop(t *testing.T, copies []*Instance) {
	t.Helper()
	began := time.Now()
	errs := make([]error, len(copies))
	var stops sync.WaitGroup
	for i, c := range copies {
		stops.Go(func() { errs[i] = stopAndClose(t, c) })
		require.NoError(t, core.Sleep(t.Context(), 15*time.Millisecond))
	}
	stops.Wait()
	require.Equal(t, make([]error, len(copies)), errs)
	require.Less(t, time.Since(began), 2*time.Second)
}

// The seeds may name only some machines. If those stop together, all of them leave the ring.
func TestSeedsThatHaveLeftTogetherReturn(t *testing.T) {
	t.Parallel()
	ringtest.Virtual(t, func(t *testing.T) {
		var configs []Config
		address := func(i int) string { return fmt.Sprintf("127.0.0.1:%d", 7000+i) }
		copies := startCopies(t, nil, 5, func(cfg *Config) {
			cfg.GossipAddr, cfg.Seeds = address(len(configs)), []string{address(0), address(1)}
			configs = append(configs, *cfg)
		})
		awaitCopies(t, copies)
		put(t, copies[0].Node(), "key", "value")
		for _, seed := range copies[:2] {
			require.NoError(t, stopAndClose(t, seed))
			require.True(t, seed.Left())
		}

		for i := range 2 {
			require.NoError(t, core.Sleep(t.Context(), time.Minute))
			copies[i] = startInstance(t, configs[i])
		}
		awaitCopies(t, copies)
		require.Equal(t, "value", get(t, copies[0].Node(), "key"))
	})
}
