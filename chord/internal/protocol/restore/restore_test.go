package restore

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// stuckRing is a ring whose configuration cannot be changed.
type stuckRing struct {
	Ring
	conf *ring.Configuration
	now  time.Duration
}

func (r *stuckRing) Current() (*ring.Configuration, uint64) { return r.conf, 1 }

func (r *stuckRing) Propose(*ring.Configuration, string) error {
	return backend.Errorf(backend.NoQuorum, "", "too few owners answered")
}

func (r *stuckRing) Now() time.Duration { return r.now }

func (r *stuckRing) Sleep(d time.Duration) error {
	r.now += d
	return nil
}

// A proposal that failed may still be chosen, and then stops the ring after its restore has ended.
func TestFailedStartSaysWhetherTheRingMayStop(t *testing.T) {
	const warning = "the ring may still stop for this restore"
	start := func(conf *ring.Configuration) error {
		x := &run{Ring: &stuckRing{conf: conf}, term: 1}
		return x.rename("first", startTimeout)
	}
	err := start(&ring.Configuration{Epoch: 1})
	require.ErrorIs(t, err, backend.ErrNoQuorum)
	require.ErrorContains(t, err, warning)

	err = start(&ring.Configuration{Epoch: 2, Old: &ring.Side{}}) // nothing is proposed while members change
	require.ErrorIs(t, err, backend.ErrNotReady)
	require.NotContains(t, err.Error(), warning)
}
