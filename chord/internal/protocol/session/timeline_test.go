package session

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
)

// A history drives a timeline, and remembers the true age of some writes.
type history struct {
	timeline Timeline
	// now is the true time, and ahead is how far the ring's clocks are ahead of it.
	now, ahead time.Duration
	sent       map[uint64]time.Duration
}

func (h *history) index() uint64 {
	return register.Timestamp(register.ClockEpoch.Add(2*backend.MaxLifetime + h.now + h.ahead))
}

// step writes a key, lets d pass, of which the stopwatch misses lost, and adds a mark.
func (h *history) step(d, lost time.Duration) {
	if rand.N(20) == 0 {
		h.sent[h.index()+1] = h.now
	}
	h.now += d
	h.timeline = h.timeline.Advance(d - lost).Mark(h.index())
}

func TestTimelineKeepsAYearToWithinMinutes(t *testing.T) {
	const interval = 30 * time.Minute
	h := &history{sent: map[uint64]time.Duration{}}
	for h.now < backend.MaxLifetime {
		h.step(interval, 0)
	}
	require.Less(t, len(h.timeline.Encode()), 4<<10)
	for index, sent := range h.sent {
		age := h.now - sent
		require.LessOrEqual(t, h.timeline.Age(index), age)
		require.Greater(t, h.timeline.Age(index), age-age/slowdown-interval-15*time.Minute)
	}
	require.Zero(t, h.timeline.Age(h.index()+1))
}

func TestTimelineNeverOverstatesAnAge(t *testing.T) {
	h := &history{sent: map[uint64]time.Duration{}}
	for range 5000 {
		d, lost := time.Minute, time.Duration(0)
		switch rand.N(20) {
		case 0: // All clocks jump.
			h.ahead += rand.N(30 * 24 * time.Hour)
		case 1: // The ring waits for its wall clocks.
			h.ahead -= d / 2
		case 2: // The ring is down.
			d = rand.N(24 * time.Hour)
			lost = d
		case 3: // No member has needed a mark.
			d = rand.N(24 * time.Hour)
		}
		h.step(d, lost)
		var err error
		h.timeline, err = DecodeTimeline(h.timeline.Encode())
		require.NoError(t, err)
	}
	for index, sent := range h.sent {
		require.LessOrEqual(t, h.timeline.Age(index), h.now-sent)
	}
}

func TestTimelineOfAnotherFormatIsRefused(t *testing.T) {
	good := Timeline{}.Mark(1 << 40).Encode()
	for _, b := range [][]byte{nil, good[:len(good)-1], append([]byte{timelineFormat + 1}, good[1:]...)} {
		_, err := DecodeTimeline(b)
		require.Error(t, err)
	}
}
