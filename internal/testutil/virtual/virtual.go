package virtual

import (
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/internal/base/env"
	"github.com/chord-plugin/chord-plugin/internal/testutil/simnet"
)

// LinkDelay is the default one-way delay between nodes in virtual time. Without it, a loop of requests would
// keep the clock from advancing.
const LinkDelay = 500 * time.Microsecond

// network is the network of one test.
type network struct {
	*simnet.Network
	route atomic.Pointer[simnet.Route]
}

// networks maps each test that is running in virtual time to its *network.
var networks sync.Map

// Test runs a test in virtual time, in a testing/synctest bubble. The nodes that it opens share an
// in-memory network.
//
// Time passes only while every goroutine is blocked, so a loop that retries a failed call must pause. The
// test cannot call t.Run or t.Parallel, use real sockets, or look up host names.
func Test(t *testing.T, test func(*testing.T)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		// A bubble begins in 2000, before the earliest time that a ballot can hold.
		time.Sleep(time.Until(time.Date(2026, time.January, 1, 0, 0, 0, 0, time.UTC)))
		n := &network{}
		n.Network = simnet.New(func(p simnet.Packet) (time.Duration, bool) {
			if route := n.route.Load(); route != nil {
				return (*route)(p)
			}
			return LinkDelay, true
		})
		networks.Store(t, n)
		t.Cleanup(func() {
			networks.Delete(t)
			time.Sleep(time.Minute) // The clock stops when the test ends, and memberlist's last probes need it.
		})
		test(t)
	})
}

// Run is t.Run for a subtest in virtual time.
func Run(t *testing.T, name string, test func(*testing.T)) {
	t.Helper()
	t.Run(name, func(t *testing.T) { Test(t, test) })
}

// Network returns the network for a node of the test: a *simnet.Host in virtual time, and otherwise the
// operating system's.
func Network(t testing.TB, name string) env.Network {
	if n, ok := networks.Load(t); ok {
		return n.(*network).Host(name)
	}
	return env.Env{}.WithDefaults().Network
}

// SetRoute sets the delays and losses between the nodes of a test in virtual time. Hosts have the names of
// their nodes.
func SetRoute(t testing.TB, route simnet.Route) {
	t.Helper()
	n, ok := networks.Load(t)
	require.True(t, ok, "only a test that runs in virtual time can set a route")
	n.(*network).route.Store(&route)
}
