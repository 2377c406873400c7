package regress

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/internal/testutil/measure"
)

// A tolerance says when a cost is clearly higher than the base's: it must exceed both a multiple of it, and
// a margin above it.
type tolerance struct{ factor, margin float64 }

func (t tolerance) exceeded(base, next float64) bool {
	return next > base*t.factor && next > base+t.margin
}

var (
	// latencyTolerances are in round trips. Crowded clients also wait for the CPU, so only queuing counts there.
	// The latency of bulk workloads is not judged.
	latencyTolerances = map[workloadKind]tolerance{
		alone:   {factor: 1.2, margin: 0.7},
		crowded: {factor: 2, margin: 2},
	}
	// The margins of traffic are for a whole run, and cover what members send in the background.
	messageTolerance = tolerance{factor: 1.25, margin: 40}
	byteTolerance    = tolerance{factor: 1.5, margin: 64 << 10}
	countTolerance   = tolerance{factor: 1.25, margin: 3}
	// refusalTolerance is for the share of refused calls, if the base refuses some too.
	refusalTolerance = tolerance{factor: 2, margin: 0.1}
)

// A finding is one way in which the new version did worse in one run.
type finding struct {
	// subject is the same in each run that finds the same thing.
	subject string
	detail  string
	// timed is set if the finding rests on latency rather than on a count.
	timed bool
}

// compare returns the ways in which next is worse than base.
func (t trial) compare(base, next *result) (found []finding) {
	for _, name := range slices.Sorted(maps.Keys(next.calls)) {
		if base.calls[name] != nil { // Otherwise the base refused an earlier call of the script.
			found = append(found, t.compareCalls(name, base.calls[name], next.calls[name])...)
		}
	}
	if _, refused := base.totals(); refused > 0 {
		return found // A refusal is cheaper than an answer.
	}
	for _, name := range slices.Sorted(maps.Keys(next.counts)) {
		was, is := float64(base.counts[name]), float64(next.counts[name])
		if countTolerance.exceeded(was, is) {
			found = append(found, finding{subject: name, detail: change(was, is)})
		}
	}
	if t.baseQueued(base, next) {
		return found
	}
	if messageTolerance.exceeded(float64(base.messages), float64(next.messages)) {
		detail := change(base.perCall(base.messages), next.perCall(next.messages))
		found = append(found, finding{subject: "messages per call", detail: detail})
	}
	if byteTolerance.exceeded(float64(base.bytes), float64(next.bytes)) {
		detail := change(base.perCall(base.bytes), next.perCall(next.bytes))
		found = append(found, finding{subject: "bytes between members per call", detail: detail})
	}
	return found
}

// baseQueued reports whether the base made a crowd take turns that the new version serves at once. The same calls
// then cost the base less, because a member that is idle sends fewer hedged and repeated requests.
func (t trial) baseQueued(base, next *result) bool {
	if t.workload.kind != crowded || t.roundTrip == 0 {
		return false
	}
	was, _ := base.totals()
	is, _ := next.totals()
	return latencyTolerances[crowded].exceeded(t.roundTrips(is), t.roundTrips(was))
}

// compareCalls compares the calls of one name.
func (t trial) compareCalls(name string, base, next *outcomes) (found []finding) {
	if refusesMore(base, next) {
		detail := fmt.Sprintf("%d of %d, was %d of %d: %v",
			next.refused, len(next.latencies), base.refused, len(base.latencies), next.firstErr)
		found = append(found, finding{subject: "refusals of " + name, detail: detail})
	}
	limit, judged := latencyTolerances[t.workload.kind]
	if !judged || t.roundTrip == 0 || base.refused > 0 {
		return found
	}
	was, is := t.roundTrips(base.latencies), t.roundTrips(next.latencies)
	if limit.exceeded(was, is) {
		found = append(found, finding{subject: "round trips of " + name, detail: change(was, is), timed: true})
	}
	return found
}

func refusesMore(base, next *outcomes) bool {
	share := func(o *outcomes) float64 { return float64(o.refused) / float64(len(o.latencies)) }
	switch {
	case share(next) == 1:
		return true // If both versions refuse everything, the script is broken and would hide any regression.
	case base.refused == 0:
		return next.refused > 0
	}
	return refusalTolerance.exceeded(share(base), share(next))
}

// roundTrips returns the median latency in round trips.
func (t trial) roundTrips(latencies []time.Duration) float64 {
	return float64(measure.Median(latencies)) / float64(t.roundTrip)
}

func change(was, is float64) string { return measure.Number(is) + ", was " + measure.Number(was) }

// repetitions lists the scale of each repetition of a trial that has findings.
var repetitions = []int{2, 4, 4, 8}

// confirm returns those of the findings that recur in every repetition of the trial, with the details of the last.
func (t trial) confirm(found []finding, run func(trial) ([]finding, error)) ([]finding, error) {
	for _, scale := range repetitions {
		if len(found) == 0 {
			break
		}
		t.repetition++
		again, err := run(t.magnify(found, scale))
		if err != nil {
			return nil, err
		}
		earlier := found
		found = slices.DeleteFunc(again, func(f finding) bool {
			return !slices.ContainsFunc(earlier, func(e finding) bool { return e.subject == f.subject })
		})
	}
	return found, nil
}

// magnify returns a trial in which true findings stand out more. Round trips take longer with a longer delay, but
// the noise of a busy machine does not. Counts grow with the rounds, and bursts of background traffic even out.
func (t trial) magnify(found []finding, scale int) trial {
	switch {
	case slices.ContainsFunc(found, func(f finding) bool { return f.timed }):
		t.roundTrip *= time.Duration(scale)
	case t.workload.kind == alone:
		t.rounds *= scale
	}
	return t
}
