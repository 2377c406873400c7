package vaultbench

import (
	"fmt"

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

// resultTable lists the median over the rounds of each metric, and of its ratio
// to Raft within a round if Raft was measured.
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
	median := func(value func(round) float64) float64 {
		var values []float64
		for _, r := range rounds {
			values = append(values, value(r))
		}
		return measure.Median(values)
	}
	table := measure.Table{header}
	for m, title := range [numMetrics]string{"%s per second", "%s: CPU of all processes, ms each", "%s: median latency, ms"} {
		for _, w := range workloads {
			value := func(r round, k storageKind) float64 { return r[resultKey{w.name, k.name}][m] }
			row := []string{fmt.Sprintf(title, w.name)}
			for _, k := range kinds {
				row = append(row, measure.Number(median(func(r round) float64 { return value(r, k) })))
			}
			for _, k := range others {
				row = append(row, fmt.Sprintf("%.2f", median(func(r round) float64 { return value(r, k) / value(r, baseline) })))
			}
			table.Add(row...)
		}
	}
	return table
}
