package proximity

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestSummarize(t *testing.T) {
	const milli = time.Millisecond
	for name, c := range map[string]struct {
		rtts    []time.Duration
		members int
		want    RoundTrips
	}{
		"nothing measured":      {nil, 3, RoundTrips{}},
		"single member":         {[]time.Duration{0}, 1, RoundTrips{}},
		"uneven triangle":       {[]time.Duration{80 * milli, 0, 10 * milli}, 3, RoundTrips{10 * milli, 80 * milli}},
		"nearest member down":   {[]time.Duration{80 * milli, 0}, 3, RoundTrips{80 * milli, 80 * milli}},
		"client":                {[]time.Duration{80 * milli, milli, 10 * milli}, 3, RoundTrips{10 * milli, 80 * milli}},
		"zones of 2, 2 and 1":   {[]time.Duration{0, milli, 30 * milli, 31 * milli, 90 * milli}, 5, RoundTrips{30 * milli, 90 * milli}},
		"less than a majority":  {[]time.Duration{0, 5 * milli}, 5, RoundTrips{5 * milli, 5 * milli}},
		"a ping during a stall": {[]time.Duration{0, milli, time.Minute}, 3, RoundTrips{milli, MaxRoundTrip}},
	} {
		require.Equal(t, c.want, Summarize(c.rtts, c.members), name)
	}
	require.Equal(t, 185*milli, RoundTrips{10 * milli, 80 * milli}.Extend(25*milli, 2))
}
