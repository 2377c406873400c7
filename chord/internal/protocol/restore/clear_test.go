package restore

import (
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/listing"
	"github.com/chord-plugin/chord-plugin/chord/internal/sim/zonetest"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

const pageTimeout = 10 * time.Second

// outageRing is a ring in which requests to the members that are down time out.
type outageRing struct {
	Ring
	conf    *ring.Configuration
	members outageRegisters
}

func (r outageRing) Current() (*ring.Configuration, uint64) { return r.conf, 1 }

func (r outageRing) InTerm(_ uint64, do func(Registers) error) error { return do(r.members) }

func (r outageRing) Now() time.Duration { return 0 }

func (r outageRing) Concurrently(feed func(add func(int, func() error) error) error) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	return feed(func(_ int, job func() error) error {
		wg.Go(func() { _ = job() }) // the probes report through their outcomes
		return nil
	})
}

type outageRegisters struct {
	Registers
	down, suspected []ring.Node
}

func (r outageRegisters) Usable(member ring.Node) bool { return !slices.Contains(r.suspected, member) }

func (r outageRegisters) Page(member ring.Node, _ *listing.ScanRequest) (*listing.ScanReply, error) {
	if slices.Contains(r.down, member) {
		<-time.After(pageTimeout)
		return nil, errors.New("timed out")
	}
	return &listing.ScanReply{}, nil
}

// A member that is wrongly believed to be down is still cleared.
func TestLostZoneCostsOneTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		conf := zonetest.Configuration(7, 4, 4)
		lost := zonetest.Outage{Down: zonetest.Nodes(conf, "a")}
		members := outageRegisters{down: lost.Down, suspected: slices.Concat(lost.Down, zonetest.Nodes(conf, "b")[:1])}
		x := &run{Ring: outageRing{conf: conf, members: members}, term: 1}
		began := time.Now()
		var visited []ring.Node
		missed, err := x.visitMembers(conf, func(member ring.Node) error {
			visited = append(visited, member)
			return x.eachHeld(conf, member, nil)
		})
		require.NoError(t, err)
		require.Equal(t, lost.Down, missed)
		require.ElementsMatch(t, lost.Up(conf), visited)
		require.Equal(t, pageTimeout, time.Since(began))
	})
}
