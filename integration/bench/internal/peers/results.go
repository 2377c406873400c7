package peers

import (
	"maps"
	"slices"
	"strings"

	"github.com/chord-plugin/chord-plugin/internal/testutil/measure"
)

// metric identifies a measured quantity.
type metric int

const (
	rate      metric = iota // operations per second
	p50                     // ms
	p99                     // ms
	gap                     // longest interval without a completed operation, in ms
	cpu                     // CPU time of all members, in ms per operation
	memoryMiB               // of one member: the peak under load, or the mean when idle
	disk                    // disk growth of each member, in bytes per operation
	idleCPU                 // of one idle member, in percent of a core
	retries                 // number of attempts that failed and were retried
)

var units = map[metric]string{
	rate: "/s", p50: " ms p50", p99: " ms p99", gap: " ms gap", cpu: " ms CPU",
	memoryMiB: " MiB", disk: " bytes", idleCPU: "% of a core", retries: " retries",
}

// metrics holds the results of one workload on one system in one round.
type metrics map[metric]float64

func metricsOf(r *measure.Result) metrics {
	m := metrics{rate: r.Rate(), p50: measure.Millis(r.Latency.Percentile(50)), p99: measure.Millis(r.Latency.Percentile(99))}
	if r.Retries > 0 {
		m[retries] = float64(r.Retries)
	}
	return m
}

func (m metrics) String() string {
	var parts []string
	for _, key := range slices.Sorted(maps.Keys(m)) {
		parts = append(parts, measure.Number(m[key])+units[key])
	}
	return strings.Join(parts, ", ")
}

// results holds the metrics of each round, by workload and system.
type results map[string]map[string][]metrics

func (r results) add(workload, system string, m metrics) {
	if r[workload] == nil {
		r[workload] = map[string][]metrics{}
	}
	r[workload][system] = append(r[workload][system], m)
}

// totalRetries counts a system's retries, except those while a member was killed.
func (r results) totalRetries(system string) (total int) {
	for name, systems := range r {
		if w, _ := findWorkload(name); w.mode == killMember {
			continue
		}
		for _, m := range systems[system] {
			total += int(m[retries])
		}
	}
	return total
}

// mean returns a metric's mean over the rounds, and whether it was measured.
func (r results) mean(workload, system string, key metric) (float64, bool) {
	return meanOf(r[workload][system], key)
}

// meanOf is like results.mean for any series of rounds.
func meanOf(rounds []metrics, key metric) (float64, bool) {
	var values []float64
	for _, m := range rounds {
		if x, ok := m[key]; ok {
			values = append(values, x)
		}
	}
	return measure.Mean(values), len(values) > 0
}

// ratio divides one system's mean by the other's, and reports whether both were measured.
func (r results) ratio(workload, system, other string, key metric) (float64, bool) {
	return ratioOf(r[workload][system], r[workload][other], key)
}

// ratioOf is like results.ratio for any two series of rounds.
func ratioOf(rounds, others []metrics, key metric) (float64, bool) {
	ours, measured := meanOf(rounds, key)
	theirs, _ := meanOf(others, key)
	if !measured || theirs == 0 {
		return 0, false
	}
	return ours / theirs, true
}
