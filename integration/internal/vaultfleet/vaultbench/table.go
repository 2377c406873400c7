package vaultbench

import (
	"fmt"
	"slices"

	"github.com/chord-plugin/chord-plugin/internal/testutil/measure"
)

// metric identifies a measured quantity.
type metric int

const (
	rate          metric = iota // operations per second
	cpu                         // CPU time of all processes, in ms per operation
	medianLatency               // ms
	numMetrics
)

// metrics holds the results of one workload on one system in one round.
type metrics [numMetrics]float64

// resultKey names a workload and a system.
type resultKey struct{ workload, system string }

type round map[resultKey]metrics

// resultTable lists the mean over the rounds of each metric, and its ratio to Raft's if Raft was measured.
func resultTable(kinds []storageKind, workloads []workload, rounds []round) measure.Table {
	baseline, others := kinds[0], kinds[1:]
	if baseline.name != allKinds[0].name {
		others = nil
	}
	header := []string{""}
	for _, k := range kinds {
		header = append(header, k.name)
	}
	for _, k := range others {
		header = append(header, k.name+" / "+baseline.name)
	}
	table := measure.Table{header}
	for m, title := range [numMetrics]string{"%s per second", "%s: CPU of all processes, ms each", "%s: median latency, ms"} {
		for _, w := range workloads {
			series := func(k storageKind) (values []float64) {
				for _, r := range rounds {
					values = append(values, r[resultKey{w.name, k.name}][m])
				}
				return values
			}
			row := []string{fmt.Sprintf(title, w.name)}
			for _, k := range kinds {
				row = append(row, measure.Number(measure.Mean(series(k))))
			}
			for _, k := range others {
				row = append(row, formatRatio(series(k), series(baseline)))
			}
			table.Add(row...)
		}
	}
	return table
}

// formatRatio returns the quotient of the means, followed by the lowest and highest ratio within a round.
func formatRatio(values, baseline []float64) string {
	var ratios []float64
	for i, v := range values {
		ratios = append(ratios, v/baseline[i])
	}
	return fmt.Sprintf("%.2f (%.2f to %.2f)", measure.Mean(values)/measure.Mean(baseline), slices.Min(ratios), slices.Max(ratios))
}
