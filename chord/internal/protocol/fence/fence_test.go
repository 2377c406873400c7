package fence

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/sim/zonetest"
)

// A failed attempt leaves its token in the register. A retry must still install the fence and seal it.
func TestRaiseAfterFailedAttempt(t *testing.T) {
	conf := zonetest.Configuration(3, 3, 3)
	r := newOutageRing(conf, zonetest.Outage{Down: conf.Nodes()[1:]})
	for range 2 {
		require.ErrorContains(t, Raise(r, "lock", 7), "only 1 of 9 members installed the fence")
	}

	r.Outage = zonetest.Outage{}
	require.NoError(t, Raise(r, "lock", 7))
	e, err := Load(r, "lock")
	require.NoError(t, err)
	require.EqualValues(t, 7, e.Sealed.Token)
	require.ElementsMatch(t, conf.Nodes(), e.By)
}

// distantRing is a ring whose reads take one round trip of simulated time. It has an unsealed attempt of a holder.
type distantRing struct {
	*outageRing
	now, trip time.Duration
	// holder is called before each read.
	holder func()
}

func newDistantRing(t *testing.T, trip time.Duration) (*distantRing, register.FenceEntry) {
	r := &distantRing{outageRing: newOutageRing(zonetest.Configuration(1, 1, 1), zonetest.Outage{}), trip: trip, holder: func() {}}
	e := register.FenceEntry{Key: "lock", Try: register.Attempt{Token: 7, Number: 1}}
	_, err := store(r, e, 0)
	require.NoError(t, err)
	return r, e
}

func (r *distantRing) Read(key string) (register.Value, error) {
	r.holder()
	r.now += r.trip
	return r.outageRing.Read(key)
}

// Sleep fails after as long as a node lets Complete wait.
func (r *distantRing) Sleep(d time.Duration) error {
	if r.now += d; r.now > 30*time.Second {
		return context.DeadlineExceeded
	}
	return nil
}

func TestCompleteAtADistance(t *testing.T) {
	for _, trip := range []time.Duration{0, 20 * time.Millisecond, 65 * time.Millisecond, 300 * time.Millisecond} {
		t.Run("abandoned attempt at "+trip.String(), func(t *testing.T) {
			r, attempt := newDistantRing(t, trip)
			require.NoError(t, Complete(r, "lock"))
			require.Less(t, r.now, 600*time.Millisecond+25*trip)
			e, err := Load(r, "lock")
			require.NoError(t, err)
			require.Equal(t, attempt.Try.Token, e.Sealed.Token)
		})
		t.Run("slow holder at "+trip.String(), func(t *testing.T) {
			r, attempt := newDistantRing(t, trip)
			attempt.Sealed, attempt.By = attempt.Try, r.Placement().Configuration().Nodes()
			r.holder = func() {
				if r.now >= 450*time.Millisecond+18*trip {
					_, err := store(r, attempt, 0)
					require.NoError(t, err)
				}
			}
			require.NoError(t, Complete(r, "lock"))
			e, err := Load(r.outageRing, "lock")
			require.NoError(t, err)
			require.Equal(t, attempt.Try, e.Sealed, "the holder was preempted")
		})
	}
}
