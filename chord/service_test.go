package chord

import (
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
	"github.com/chord-plugin/chord-plugin/internal/harness/hostload"
	"github.com/chord-plugin/chord-plugin/internal/testutil/simnet"
)

// backend.Modify, Follow and Lead go on through the faults of embedded nodes, and a successor leads in time.
func TestServiceOnEmbeddedNodes(t *testing.T) { ringtest.Virtual(t, testServiceOnEmbeddedNodes) }

func testServiceOnEmbeddedNodes(t *testing.T) {
	var isolated atomic.Value
	ringtest.SetRoute(t, func(p simnet.Packet) (time.Duration, bool) {
		return ringtest.LinkDelay, (p.From == isolated.Load()) == (p.To == isolated.Load())
	})
	names := []string{"a", "b", "c"}
	nodes, configs := startRing(t, time.Hour, names...)
	load := hostload.New(t)
	var hosts []*hostload.Host
	for i, n := range nodes {
		hosts = append(hosts, load.Start(names[i], n))
	}
	restart := func(i int) {
		configs[i].Seeds = []string{nodes[(i+1)%3].GossipAddr()}
		nodes[i] = startInstance(t, configs[i])
		hosts[i] = load.Start(names[i], nodes[i])
	}
	faults := []struct {
		name         string
		within       time.Duration
		inject, heal func(i int)
	}{
		{"a clean stop", time.Second, func(i int) {
			hosts[i].Stop()
			require.NoError(t, nodes[i].Close())
		}, restart},
		{"a power cut", 5 * time.Second, func(i int) {
			powerOff(nodes[i].Node())
			_ = nodes[i].Close() // Its machine is off.
			hosts[i].Stop()
		}, restart},
		{"a partition", 5 * time.Second, func(i int) { isolated.Store(names[i]) }, func(int) { isolated.Store("") }},
	}
	for _, fault := range slices.Repeat(faults, 2) {
		load.AwaitProgress(hosts...)
		leader := load.Leader(nil)
		i, began := slices.Index(hosts, leader), time.Now()
		fault.inject(i)
		load.Leader(leader)
		t.Logf("a successor leads %v after %s", time.Since(began), fault.name)
		require.Less(t, time.Since(began), fault.within, fault.name)
		load.AwaitProgress(hosts[(i+1)%3], hosts[(i+2)%3])
		fault.heal(i)
	}
	load.AwaitProgress(hosts...)
	load.Check(nodes[0])
}
