package chord

import (
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
	"github.com/chord-plugin/chord-plugin/internal/backup/standby"
	"github.com/chord-plugin/chord-plugin/internal/testutil/simnet"
)

// keysAtPoint returns the keys of a numbered point. Each has one that no other has.
func keysAtPoint(point string) map[string]string {
	return map[string]string{"a": point, "b": point, "only/" + point: "", "same": "v"}
}

// moveStandby restores a point, as changes unless from is empty. It opens the ring unless hold is set.
func moveStandby(t *testing.T, n *Node, from, to string, hold bool) error {
	opts := ringadmin.RestoreOptions{From: from}
	if hold {
		opts.Hold = standby.Name(ringadmin.StandbyStatus{Of: "primary", Point: to, Time: time.Now()})
	}
	_, err := n.Restore(within(t, time.Minute), opts, func(take func(*backend.Entry) error) error {
		for key, value := range keysAtPoint(to) {
			if from == to || from != "" && key == "same" {
				continue
			}
			if err := take(&backend.Entry{Key: key, Value: []byte(value)}); err != nil {
				return err
			}
		}
		if from == "" || from == to {
			return nil
		}
		return take(&backend.Entry{Key: "only/" + from})
	})
	return err
}

func TestStandbyIsHealthyAndClosed(t *testing.T) {
	t.Parallel()
	ringtest.Virtual(t, func(t *testing.T) {
		nodes := openRing(t, 3)
		require.NoError(t, moveStandby(t, nodes[0], "", "1", true))
		require.NoError(t, moveStandby(t, nodes[1], "1", "2", true))
		require.True(t, status(t, nodes[2]).Ready())
		require.NotContains(t, problems(t, nodes[2]), "standby")
		_, err := hostAt(t, nodes[2]).Get(within(t, time.Second), "a", backend.GetOptions{})
		require.ErrorContains(t, err, "standby of primary")
		require.ErrorIs(t, moveStandby(t, nodes[0], "1", "3", true), backend.ErrConflict)
		require.ErrorIs(t, moveStandby(t, nodes[0], "2", "\n", true), backend.ErrInvalid)

		require.NoError(t, moveStandby(t, nodes[2], "2", "3", false))
		require.ErrorIs(t, moveStandby(t, nodes[0], "2", "4", true), backend.ErrConflict)
		require.ErrorContains(t, moveStandby(t, nodes[0], "", "4", true), "holds keys")
		require.Equal(t, keysAtPoint("3"), newReplayed(t, nodes[0]).keys)
	})
}

// The node that updates a standby is cut off after each number of packets in turn, and then stops.
func TestInterruptedStandbyHoldsOnePointOrNone(t *testing.T) {
	t.Parallel()
	step := 3
	if testing.Short() {
		step = 9
	}
	outcomes := map[string]bool{}
	for packets := 0; !outcomes["2"] && !t.Failed(); packets += step {
		ringtest.Virtual(t, func(t *testing.T) {
			nodes := openRing(t, 3)
			require.NoError(t, moveStandby(t, nodes[0], "", "1", true))
			allowed := make(chan struct{}, packets)
			ringtest.SetRoute(t, func(p simnet.Packet) (time.Duration, bool) {
				if p.From != nodes[0].cfg.Name {
					return ringtest.LinkDelay, true
				}
				select {
				case allowed <- struct{}{}:
					return ringtest.LinkDelay, true
				default:
					return ringtest.LinkDelay, false
				}
			})
			var update sync.WaitGroup
			update.Go(func() { _ = moveStandby(t, nodes[0], "1", "2", true) }) // The other members show the outcome.
			require.NoError(t, core.Sleep(t.Context(), time.Second))
			require.NoError(t, nodes[0].Close())
			update.Wait()
			require.NoError(t, core.Sleep(t.Context(), 20*time.Second))

			held := status(t, nodes[1]).Standby.Point
			outcomes[held] = true
			want := held
			if held == "" {
				require.ErrorIs(t, moveStandby(t, nodes[1], "1", "3", false), backend.ErrConflict)
				want = "3"
			}
			require.NoError(t, moveStandby(t, nodes[1], held, want, false))
			require.Equal(t, keysAtPoint(want), newReplayed(t, nodes[2]).keys, "after %d packets", packets)
		})
	}
	require.Len(t, outcomes, 3)
}

func TestPromotionRacesWithTheFollower(t *testing.T) {
	t.Parallel()
	for i := range 6 {
		ringtest.RunVirtual(t, fmt.Sprint(i), func(t *testing.T) {
			nodes := openRing(t, 3)
			require.NoError(t, moveStandby(t, nodes[0], "", "1", true))
			var follower sync.WaitGroup
			follower.Go(func() {
				_ = core.Sleep(t.Context(), rand.N(10*time.Millisecond))
				_ = moveStandby(t, nodes[0], []string{"1", ""}[i%2], "2", true) // It may lose.
			})
			require.NoError(t, core.Sleep(t.Context(), rand.N(10*time.Millisecond)))
			err := moveStandby(t, nodes[1], "1", "3", false)
			follower.Wait()
			if err != nil {
				require.ErrorIs(t, err, backend.ErrConflict)
				require.NoError(t, moveStandby(t, nodes[1], "2", "3", false))
			}
			require.Equal(t, keysAtPoint("3"), newReplayed(t, nodes[2]).keys)
		})
	}
}
