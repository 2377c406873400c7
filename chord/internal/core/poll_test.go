package core

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/listing"
	"github.com/chord-plugin/chord-plugin/chord/internal/sim/zonetest"
	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/gossip"
)

// anyTwo is satisfied by two of the members 0, 1 and 2.
func anyTwo(answered func(ring.Node) bool) bool {
	return answered(0) && answered(1) || answered(2) && (answered(0) || answered(1))
}

// TestStragglers checks that Gather waits for the last member as long as the others took, and then gives up
// on it.
func TestStragglers(t *testing.T) {
	for _, tt := range []struct {
		name    string
		took    [3]time.Duration
		joint   bool
		down    bool
		answers int
		after   time.Duration
	}{
		{"all are quick", [3]time.Duration{1, 1, 20}, false, false, 3, 20},
		{"one is slow", [3]time.Duration{1, 2, 400}, false, false, 2, 2 + 25},
		{"all are slow, one a little more", [3]time.Duration{90, 100, 190}, false, false, 3, 190},
		{"all are slow, one does not answer", [3]time.Duration{90, 100, 900}, false, false, 2, 200},
		{"the ring changes", [3]time.Duration{1, 2, 200}, true, false, 3, 200},
		{"the ring changes, one does not answer", [3]time.Duration{1, 2, 400}, true, false, 2, 2 + 250},
		{"the ring changes, one is known to be down", [3]time.Duration{1, 2, 400}, true, true, 2, 2 + 25},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := New(Config{})
				n.Peers.all[2] = &peerState{gossip: gossip.Alive}
				if tt.down {
					n.Peers.all[2].gossip = gossip.Dead
				}
				p := Poll{core: n, joint: tt.joint, Members: []ring.Node{0, 1, 2}, Timeout: time.Second}
				began := time.Now()
				var mu sync.Mutex
				var waited time.Duration // until the last call ended
				replies, err := Gather(t.Context(), &p, p.Members, anyTwo, func(ctx context.Context, m ring.Node) (ring.Node, error) {
					defer func() {
						mu.Lock()
						defer mu.Unlock()
						waited = max(waited, time.Since(began))
					}()
					select {
					case <-time.After(tt.took[m] * time.Millisecond):
						return m, nil
					case <-ctx.Done():
						return m, ctx.Err()
					}
				})
				require.NoError(t, err)
				require.Len(t, replies, tt.answers)
				require.Equal(t, tt.after*time.Millisecond, waited)
			})
		})
	}
}

// TestGatherWithSilentZone checks that a zone that does not answer delays a poll no longer than one member.
func TestGatherWithSilentZone(t *testing.T) {
	zonetest.EachOutage(t, func(t *testing.T, conf *ring.Configuration, o zonetest.Outage) {
		synctest.Test(t, func(t *testing.T) {
			p := NewPoll(New(Config{}), &RingState{Placement: ring.NewPlacement(conf)}, "")
			began := time.Now()
			replies, err := Gather(t.Context(), &p, p.Members, p.Covering(), func(ctx context.Context, m ring.Node) (ring.Node, error) {
				if o.Has(m) {
					<-ctx.Done()
				}
				return m, ctx.Err()
			})
			if !o.Tolerated {
				require.ErrorIs(t, err, listing.ErrTooFewMembers)
				require.Equal(t, MemberTimeout+retryDelay, time.Since(began))
				return
			}
			require.NoError(t, err)
			require.Len(t, replies, len(o.Up(conf)))
			require.Equal(t, minStragglerWait, time.Since(began))
		})
	})
}
