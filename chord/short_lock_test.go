package chord

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
	"github.com/chord-plugin/chord-plugin/internal/testutil/simnet"
)

var shortLock = backend.LockOptions{
	Key: "lock",
	Own: backend.SessionOptions{TTL: backend.MinFencedTTL, LockDelay: backend.NoLockDelay, Fenced: true},
}

// openLockers returns three members and a client.
func openLockers(t *testing.T, profile string) (nodes []*Node, lockers []*Instance) {
	nodes = openRingWithLatency(t, 3, ringtest.LinkDelay, func(cfg *Config) { cfg.GossipProfile = profile })
	seeds := []string{nodes[0].GossipAddr()}
	nodes = append(nodes, openNode(t, Config{Name: "client", Role: RoleClient, Seeds: seeds, GossipProfile: profile}))
	for _, n := range nodes {
		waitReady(t, n)
		i := newInstance(n)
		t.Cleanup(func() { _ = i.Close() }) // Its machine may be off.
		lockers = append(lockers, i)
	}
	return nodes, lockers
}

func powerOff(n *Node) { n.cfg.env.Network.(*simnet.Host).PowerOff() }

// lockWithFirstOwner acquires shortLock with a session whose first owner is the given member.
func lockWithFirstOwner(t *testing.T, holder *Instance, owner *Node) backend.Lock {
	for {
		l, err := holder.Lock(within(t, testTimeout), shortLock)
		require.NoError(t, err)
		if owner.core.OwnerRank(owner.core.State(), register.SessionKey(l.Session())) == 0 {
			return l
		}
		require.NoError(t, l.Unlock(within(t, testTimeout)))
	}
}

// The holder's machine fails at the worst time, just after a renewal, and takes the member with it that should expire
// the session. With the profile wan, gossip knows nothing yet when the TTL is over.
func TestShortLockPassesOnSoonAfterItsTTL(t *testing.T) {
	const maxLate = time.Second // until the next holder's fence is in force
	for _, profile := range []string{"lan", "wan"} {
		ringtest.RunVirtual(t, profile, func(t *testing.T) {
			nodes, lockers := openLockers(t, profile)
			old := lockWithFirstOwner(t, lockers[0], nodes[0])
			require.NoError(t, lockers[0].Fence(within(t, testTimeout), backend.FenceOf(old)))
			acquired := make(chan backend.Lock)
			go func() {
				l, err := lockers[1].Lock(within(t, testTimeout), shortLock)
				assert.NoError(t, err)
				acquired <- l
			}()
			<-time.After(2*time.Second + 10*time.Millisecond)

			began := time.Now()
			powerOff(nodes[0])
			next := <-acquired
			require.NotNil(t, next)
			require.Error(t, old.(backend.LossReporter).Err(), "the former holder knows first")
			require.NoError(t, lockers[1].Fence(within(t, testTimeout), backend.FenceOf(next)))
			require.Less(t, time.Since(began), backend.MinFencedTTL+maxLate)
			require.NoError(t, next.(backend.LossReporter).Err())
		})
	}
}

// A renewal must not wait for gossip to find out that the session's first owner is gone.
func TestShortLockSurvivesTheLossOfAnotherMember(t *testing.T) {
	for holder, role := range map[int]string{0: "member", 3: "client"} {
		ringtest.RunVirtual(t, fmt.Sprint("held at a ", role), func(t *testing.T) {
			nodes, lockers := openLockers(t, "wan")
			l := lockWithFirstOwner(t, lockers[holder], nodes[1])
			<-time.After(2*time.Second - 50*time.Millisecond)
			powerOff(nodes[1])
			<-time.After(5 * backend.MinFencedTTL)
			require.NoError(t, l.(backend.LossReporter).Err())
		})
	}
}
