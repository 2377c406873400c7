package regress

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// run describes a result with 100 calls of one name.
type run struct {
	roundTrips      float64
	refused         int
	messages, bytes int64
}

func (r run) result() *result {
	latency := time.Duration(r.roundTrips * float64(distantRoundTrip))
	calls := &outcomes{latencies: slices.Repeat([]time.Duration{latency}, 100), refused: r.refused}
	return &result{calls: map[string]*outcomes{"get": calls}, messages: r.messages, bytes: r.bytes}
}

func distant(kind workloadKind) trial {
	return trial{workload: workload{kind: kind}, roundTrip: distantRoundTrip, rounds: 2}
}

func subjects(found []finding) (names []string) {
	for _, f := range found {
		names = append(names, f.subject)
	}
	return names
}

func TestCompare(t *testing.T) {
	slower, refusals := []string{"round trips of get"}, []string{"refusals of get"}
	larger := []string{"bytes between members per call"}
	for name, test := range map[string]struct {
		trial      trial
		base, next run
		want       []string
	}{
		"equal":                    {distant(alone), run{1, 0, 400, 9000}, run{1, 0, 400, 9000}, nil},
		"better":                   {distant(alone), run{3, 9, 900, 1e6}, run{1, 0, 400, 9000}, nil},
		"a second round trip":      {distant(alone), run{roundTrips: 1.2}, run{roundTrips: 2.1}, slower},
		"a fifth round trip":       {distant(alone), run{roundTrips: 4.1}, run{roundTrips: 5.1}, slower},
		"half a round trip":        {distant(alone), run{roundTrips: 0.1}, run{roundTrips: 0.6}, nil},
		"a busy crowd":             {distant(crowded), run{roundTrips: 3}, run{roundTrips: 5.5}, nil},
		"a queuing crowd":          {distant(crowded), run{roundTrips: 1.5}, run{roundTrips: 8}, slower},
		"a slow transfer":          {distant(bulk), run{roundTrips: 1}, run{roundTrips: 50}, nil},
		"time on loopback":         {trial{}, run{roundTrips: 1}, run{roundTrips: 50}, nil},
		"one refusal":              {trial{}, run{}, run{refused: 1}, refusals},
		"similar refusals":         {trial{}, run{refused: 30}, run{refused: 45}, nil},
		"a few refusals in both":   {trial{}, run{refused: 1}, run{refused: 4}, nil},
		"far more refusals":        {trial{}, run{refused: 10}, run{refused: 60}, refusals},
		"a broken script":          {trial{}, run{refused: 100}, run{refused: 100}, refusals},
		"waiting replaces refusal": {distant(alone), run{1, 50, 200, 9000}, run{9, 0, 400, 1e6}, nil},
		"a crowd stops queuing":    {distant(crowded), run{30, 0, 200, 9000}, run{8, 0, 400, 1e6}, nil},
		"a faster, costlier crowd": {distant(crowded), run{9, 0, 0, 9000}, run{6, 0, 0, 1e6}, larger},
		"more messages":            {trial{}, run{messages: 400}, run{messages: 600}, []string{"messages per call"}},
		"slightly more messages":   {trial{}, run{messages: 400}, run{messages: 480}, nil},
		"background traffic":       {trial{}, run{messages: 2, bytes: 90}, run{messages: 30, bytes: 30000}, nil},
		"more bytes":               {trial{}, run{bytes: 1e6}, run{bytes: 2e6}, larger},
	} {
		require.Equal(t, test.want, subjects(test.trial.compare(test.base.result(), test.next.result())), name)
	}
}

func TestCompareIgnoresOutliersAndNewCalls(t *testing.T) {
	base, next := run{roundTrips: 1}.result(), run{roundTrips: 1}.result()
	next.calls["get"].latencies[0] = time.Minute
	next.calls["new"] = &outcomes{latencies: []time.Duration{time.Minute}}
	require.Empty(t, distant(alone).compare(base, next))
}

func TestConfirm(t *testing.T) {
	timed, counted := finding{subject: "a", timed: true}, finding{subject: "b"}
	// confirm returns the confirmed subjects, and the trials that ran.
	confirm := func(first []finding, later ...[]finding) (_ []string, ran []trial) {
		found, err := distant(alone).confirm(first, func(again trial) ([]finding, error) {
			ran = append(ran, again)
			return slices.Clone(later[min(len(ran), len(later))-1]), nil
		})
		require.NoError(t, err)
		return subjects(found), ran
	}

	found, ran := confirm(nil)
	require.Empty(t, found)
	require.Empty(t, ran)

	found, ran = confirm([]finding{timed}, []finding{timed, counted})
	require.Equal(t, []string{"a"}, found, "a finding must be in every run")
	require.Len(t, ran, len(repetitions))
	require.Equal(t, 8*distantRoundTrip, ran[len(ran)-1].roundTrip)

	found, ran = confirm([]finding{timed}, []finding{timed}, []finding{counted}, []finding{timed})
	require.Empty(t, found, "one run without a finding clears it")
	require.Len(t, ran, 2)

	found, ran = confirm([]finding{counted}, []finding{counted})
	require.Equal(t, []string{"b"}, found)
	require.Equal(t, distantRoundTrip, ran[0].roundTrip, "a longer delay would add background traffic")
	require.Equal(t, 4, ran[0].rounds)

	broken := errors.New("broken")
	_, err := trial{}.confirm([]finding{counted}, func(trial) ([]finding, error) { return nil, broken })
	require.ErrorIs(t, err, broken)
}
