package plugin

import (
	"fmt"
	"io"
	"math"
	"time"

	"github.com/chord-plugin/chord-plugin/internal/testutil/measure"
)

// goal is the highest acceptable overhead of the plugin, as a multiple of an echo's cost.
const goal = 1.3

// sample is the result of one slice.
type sample struct {
	p50, p99 float64 // microseconds
	rate     float64 // operations per second
	count    int     // operations
	cpu      float64 // CPU time of all processes, in microseconds
}

func newSample(r *measure.Result, cpu time.Duration) sample {
	return sample{
		p50: micros(r.Latency.Percentile(50)), p99: micros(r.Latency.Percentile(99)),
		rate: r.Rate(), count: r.Count(), cpu: micros(cpu),
	}
}

func micros(d time.Duration) float64 { return float64(d.Nanoseconds()) / 1000 }

// round holds the back-to-back samples of all targets for one workload.
type round struct{ inProcess, plugin, echo sample }

// result holds all rounds of one workload.
type result struct {
	workload
	rounds []round
}

// median returns the median of f over the rounds.
func (r *result) median(f func(round) float64) float64 {
	var all []float64
	for _, one := range r.rounds {
		all = append(all, f(one))
	}
	return measure.Median(all)
}

// opTime returns the cost of one operation in microseconds. With many clients, latency mostly reflects
// queueing, so opTime uses the inverse of the throughput instead.
func (r *result) opTime(f sample) float64 {
	if r.clients == 1 {
		return f.p50
	}
	return 1e6 / f.rate
}

// addedTime returns the time that the plugin adds to the in-process node, as a multiple of an echo. It is
// the median of that ratio over the rounds.
func (r *result) addedTime() float64 {
	return r.median(func(one round) float64 {
		return (r.opTime(one.plugin) - r.opTime(one.inProcess)) / r.opTime(one.echo)
	})
}

// cpu returns the CPU time per operation in microseconds. It sums all rounds, because a single round is too
// coarse.
func (r *result) cpu(of func(round) sample) float64 {
	cpu, count := 0.0, 0
	for _, one := range r.rounds {
		f := of(one)
		cpu += f.cpu
		count += f.count
	}
	return cpu / float64(count)
}

// These functions select a target's sample from a round.
func inProcess(r round) sample { return r.inProcess }
func viaPlugin(r round) sample { return r.plugin }
func echoed(r round) sample    { return r.echo }

// addedCPU returns the CPU time that the plugin adds, as a multiple of an echo.
func (r *result) addedCPU() float64 {
	return (r.cpu(viaPlugin) - r.cpu(inProcess)) / r.cpu(echoed)
}

// ratio formats a ratio, or "-" after a division by zero.
func ratio(x float64) string {
	if math.IsNaN(x) || math.IsInf(x, 0) {
		return "-"
	}
	return fmt.Sprintf("%.2f", x)
}

// printTable writes a row for each workload and target, and whether the goal is met.
func printTable(out io.Writer, results []*result) error {
	table := measure.Table{{"operation", "clients", "", "p50 us", "p99 us", "ops/s", "CPU us/op", "added time", "added CPU", "goal"}}
	met, all := 0, 0
	for _, r := range results {
		for _, target := range []struct {
			name string
			of   func(round) sample
		}{
			{"in process", inProcess}, {"plugin", viaPlugin}, {"echo", echoed},
		} {
			median := func(f func(sample) float64) string {
				return fmt.Sprintf("%.0f", r.median(func(one round) float64 { return f(target.of(one)) }))
			}
			clients := fmt.Sprint(r.clients)
			if r.pause > 0 {
				clients += fmt.Sprintf(", pause %v", r.pause)
			}
			verdict := []string{"", "", ""}
			if target.name == "plugin" {
				all++
				added, addedCPU := r.addedTime(), r.addedCPU()
				word := "missed"
				switch {
				case math.IsInf(addedCPU, 0) || !(added > 0 && addedCPU > 0):
					word = "unclear" // impossible result: the machine was too busy or the slice too short
				case added <= goal && addedCPU <= goal:
					word = "met"
					met++
				}
				verdict = []string{ratio(added), ratio(addedCPU), word}
			}
			table.Add(append([]string{
				fmt.Sprintf("%s %d KiB", r.operation, r.size>>10), clients, target.name,
				median(func(s sample) float64 { return s.p50 }), median(func(s sample) float64 { return s.p99 }),
				median(func(s sample) float64 { return s.rate }), fmt.Sprintf("%.1f", r.cpu(target.of)),
			}, verdict...)...)
		}
	}
	_, err := fmt.Fprintf(out, `%s
added: (plugin - in process) / echo. Time is compared within each round, as p50
for one client and as elapsed time per operation for more. CPU is summed over all
processes and rounds.
Goal: at most %.1f in both. Met in %d of %d cases.
`, table.Text(), goal, met, all)
	return err
}
