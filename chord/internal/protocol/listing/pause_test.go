package listing

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// settlingRing records whether writers were paused each time that a key was settled.
type settlingRing struct {
	Ring
	slow, paused  bool
	pausedAt      []bool
	now, cooldown time.Duration
}

func (r *settlingRing) Self() ring.Node { return 1 }

func (r *settlingRing) Usable(ring.Node) bool { return !r.slow }

func (r *settlingRing) Now() time.Duration { return r.now }

func (r *settlingRing) PauseCooldown(string) time.Duration { return r.cooldown }

func (r *settlingRing) PauseLimit() time.Duration { return time.Second }

func (r *settlingRing) PauseWriters(string) (resume func()) {
	r.paused = true
	return func() { r.paused = false }
}

func (r *settlingRing) Settle(string) error {
	r.pausedAt = append(r.pausedAt, r.paused)
	return nil
}

func (r *settlingRing) Each(n int, do func(i int) error) error {
	for i := range n {
		if err := do(i); err != nil {
			return err
		}
	}
	return nil
}

// Settling a key waits for the listing node's own disk. If that is slow, the writers of all nodes must not wait too.
func TestSlowNodeSettlesWithoutPausingWriters(t *testing.T) {
	for _, slow := range []bool{false, true} {
		r := &settlingRing{slow: slow}
		l := &listing{Ring: r, disputed: map[string]bool{"k": true}, unsettled: map[string]int{}}
		for range unsettledRounds + 1 {
			require.NoError(t, l.pauseWriters(true))
			require.NoError(t, l.settle())
		}
		require.Equal(t, []bool{!slow}, r.pausedAt)
		require.True(t, r.paused, "the next round pauses them again")
	}
}

func TestListingPausesAgainAfterItsPauseHasExpired(t *testing.T) {
	r := &settlingRing{}
	l := &listing{Ring: r}
	pausedAfter := func(d time.Duration) bool {
		r.now += d
		require.NoError(t, l.pauseWriters(false))
		return r.paused
	}
	require.True(t, pausedAfter(time.Minute))
	r.cooldown = 2 * time.Second
	require.True(t, pausedAfter(r.PauseLimit()/2))
	r.paused = false // The ring ends the pause.
	require.False(t, pausedAfter(r.PauseLimit()), "the writers get their turn")
	require.True(t, pausedAfter(r.cooldown))
}

// tickingRing has a clock that advances with every reading, as a real one does. It records how long the listing sleeps.
type tickingRing struct {
	settlingRing
	slept []time.Duration
}

const tickPerReading = 100 * time.Nanosecond

func (r *tickingRing) Now() time.Duration {
	r.now += tickPerReading
	return r.now
}

func (r *tickingRing) Sleep(d time.Duration) error {
	r.slept = append(r.slept, d)
	return errSlept
}

var errSlept = errors.New("slept")

func TestCooldownThatEndsBetweenTwoReadingsOfTheClock(t *testing.T) {
	var slept []time.Duration
	for cooldown := time.Duration(0); cooldown < 10*tickPerReading; cooldown += tickPerReading / 2 {
		r := &tickingRing{settlingRing: settlingRing{cooldown: cooldown}}
		if err := (&listing{Ring: r}).pauseWriters(true); !r.paused {
			require.ErrorIs(t, err, errSlept)
		}
		slept = append(slept, r.slept...)
	}
	require.Positive(t, slices.Min(slept))
}
