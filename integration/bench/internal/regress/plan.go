package regress

import (
	"slices"
	"time"
)

// distantRoundTrip is long compared with the CPU time of a call.
const distantRoundTrip = 100 * time.Millisecond

// A trial is a workload over one protocol, at one distance between the members.
type trial struct {
	workload  workload
	protocol  string
	roundTrip time.Duration
	// rounds is how often each client runs its script.
	rounds int
	// repetition is 0 for the first run, and counts the runs that check a finding.
	repetition int
}

func (t trial) distance() string {
	if t.roundTrip == 0 {
		return "loopback"
	}
	return t.roundTrip.String()
}

// warmUp returns a trial that lists the new prefixes of a repetition twice, so that the members cache them.
// A finding about cached listings could not recur otherwise.
func (t trial) warmUp() trial {
	t.rounds = 2
	t.workload.groups = []group{
		{script{run: listNames}, 1},
		{script{run: listValues(medium)}, 1},
		{script{run: listAsConsul, needs: needsHTTP}, 1},
	}
	return t
}

// plan returns the trials for one configuration, as a series for each distance. Each series needs new rings. Members
// send more messages for some seconds after their distance has changed, and go on copying the values of a bulk trial
// for a minute. The timing differs from ring to ring, so a finding could recur although the versions are alike.
func plan(workloads []workload, configuration string, short bool) (series [][]trial) {
	for d, roundTrip := range []time.Duration{distantRoundTrip, 0} {
		var trials []trial
		for i, w := range workloads {
			usable := slices.DeleteFunc(slices.Clone(protocols), func(protocol string) bool {
				return !w.groups[0].script.needs.metBy(protocol, configuration)
			})
			if short {
				turn := i + d + slices.Index(configurations, configuration)
				usable = w.shortProtocols(usable, roundTrip, turn)
			}
			for _, protocol := range usable {
				trials = append(trials, trial{workload: w, protocol: protocol, roundTrip: roundTrip, rounds: w.rounds(roundTrip, short)})
			}
		}
		if len(trials) > 0 {
			series = append(series, trials)
		}
	}
	return series
}

// shortProtocols returns the protocols over which the short form runs a workload. Crowds keep only the distance
// at which queues show, and transfers only the one at which they are quick. Most workloads take turns at the
// protocols, so that each distance and configuration has a different one.
func (w workload) shortProtocols(usable []string, roundTrip time.Duration, turn int) []string {
	switch {
	case w.short == omitted, len(usable) == 0, w.kind == crowded && roundTrip == 0, w.kind == bulk && roundTrip > 0:
		return nil
	case w.short == everyProtocol:
		return usable
	}
	return []string{usable[turn%len(usable)]}
}

func (w workload) rounds(roundTrip time.Duration, short bool) int {
	rounds := 4
	if short {
		rounds = 2
	}
	switch {
	case w.kind == bulk:
		return 1
	case w.kind == alone && roundTrip == 0:
		return 4 * rounds // These are quick, and give the most exact counts.
	}
	return rounds
}
