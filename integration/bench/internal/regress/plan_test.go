package regress

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestShortFormRunsEveryScriptOverEveryProtocol(t *testing.T) {
	covered := map[string][]string{}
	for _, configuration := range configurations {
		for _, trial := range slices.Concat(plan(allWorkloads(), configuration, true)...) {
			covered[trial.workload.name] = append(covered[trial.workload.name], trial.protocol)
		}
	}
	for _, w := range allWorkloads() {
		require.Equal(t, w.short == omitted, len(covered[w.name]) == 0, w.name)
		if w.short == omitted || (w.kind != alone && w.short == oneProtocol) {
			continue
		}
		for _, protocol := range protocols {
			usable := w.groups[0].script.needs.metBy(protocol, recommended)
			require.Equal(t, usable, slices.Contains(covered[w.name], protocol), "%s over %s", w.name, protocol)
		}
	}
}

func TestNoSmallCallsFollowABulkTrial(t *testing.T) {
	for _, trials := range plan(allWorkloads(), recommended, false) {
		first := slices.IndexFunc(trials, func(trial trial) bool { return trial.workload.kind == bulk })
		for _, trial := range trials[first:] {
			require.Equal(t, bulk, trial.workload.kind, trial.workload.name)
		}
	}
}

func TestEachDistanceHasItsOwnSeries(t *testing.T) {
	series := plan(allWorkloads(), recommended, false)
	require.Len(t, series, 2)
	for _, trials := range series {
		for _, trial := range trials {
			require.Equal(t, trials[0].roundTrip, trial.roundTrip, trial.workload.name)
		}
	}
}
