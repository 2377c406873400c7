package costsim

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/internal/testutil/measure"
)

// The workload, which integration/bench/results.md describes.
const (
	puts                 = 1000
	keyBytes, valueBytes = 64, 256
	ratePerMember        = 100 // puts per second
	linkDelay, syncTime  = 500 * time.Microsecond, 500 * time.Microsecond
)

// Limits for a ring of N members, relative to a ring of five. maxTotal bounds the growth of the total cost:
// a member that does not own a key forwards the put, which adds two messages and one copy of the value. With
// zones, more puts also start at an owner that is alone in its zone, and so need a Prepare.
// maxBusiest bounds how far the busiest member may exceed its ideal share of 5/N. It also allows for virtual
// nodes dividing the ring unevenly, and for 1,000 keys being a small sample.
const maxTotal, maxBusiest = 1.25, 1.6

// TestScaleOut checks that the work of each member falls about as 5/N, and that integration/bench/results.md has the
// current counts.
func TestScaleOut(t *testing.T) {
	sizes := []int{5, 10, 20, 40}
	if partial() {
		sizes = sizes[:2]
	}
	table := measure.Table{{"members", "zones", "5/N", "largest share of the keys", "messages", "network, KiB", "disk, KiB", "syncs", "syncs at 500 puts per second"}}
	for _, zones := range [][]string{nil, {"a", "b", "c"}} {
		var five, fiveTotal Cost
		for _, n := range sizes {
			cfg := Config{Members: n, Zones: zones, Delay: uniform(linkDelay), Sync: syncTime}
			r := newRing(t, cfg)
			costs := runPuts(t, r, n*ratePerMember)
			busiest, total := Busiest(costs), Total(costs)
			slow := busiest // at the rate of five members
			if n == 5 {
				five, fiveTotal = busiest, total
			} else {
				slow = Busiest(runPuts(t, newRing(t, cfg), 5*ratePerMember))
			}
			ideal := float64(ring.MaxReplicas) / float64(n)
			name := fmt.Sprintf("%d members in %d zones", n, len(zones))
			checkAtMost(t, name+", all members", total, fiveTotal, maxTotal)
			checkAtMost(t, name+", busiest member", busiest, five, maxBusiest*ideal)
			table.Add(strconv.Itoa(n), cmp.Or(strings.Join(zones, ", "), "none"), percent(ideal), percent(ring.MaxReplicas*slices.Max(r.Placement.Shares())),
				cell(busiest.Messages, five.Messages), cell(busiest.NetworkBytes>>10, five.NetworkBytes>>10),
				cell(busiest.DiskBytes>>10, five.DiskBytes>>10), cell(busiest.Syncs, five.Syncs), cell(slow.Syncs, five.Syncs))
		}
	}
	t.Log("\n" + table.Text())
	if partial() {
		for row := range strings.Lines(table.Markdown()) {
			checkPart(t, resultsPage, row)
		}
		return
	}
	checkPage(t, table)
}

// runPuts returns the cost of the workload at the given number of puts per second. The members take turns
// as callers, and every put creates a key.
func runPuts(t *testing.T, r *Ring, rate int) []Cost {
	t.Helper()
	run := func(phase string, count int) []Cost {
		ops := make([]*Op, count)
		var at time.Duration
		for i := range ops {
			at += r.Between(0, 2*time.Second/time.Duration(rate))
			ops[i] = r.Change(at, i%r.cfg.Members, fmt.Sprintf("%s/%0*d", phase, keyBytes-len(phase)-1, i), put)
		}
		costs := r.Run()
		for _, op := range ops {
			require.Equal(t, register.Done, op.Result.Outcome)
		}
		return costs
	}
	run("warm-up", rate) // one second, so that the count does not start with every shard syncing its first mark
	return run("counted", puts)
}

// checkAtMost checks that no count exceeds factor times its count in base.
func checkAtMost(t *testing.T, name string, got, base Cost, factor float64) {
	t.Helper()
	check := func(what string, got, base int) {
		t.Helper()
		if got == 0 || float64(got) > factor*float64(base) {
			t.Errorf("%s: %d %s; want 1 to %.0f", name, got, what, factor*float64(base))
		}
	}
	check("messages", got.Messages, base.Messages)
	check("network bytes", got.NetworkBytes, base.NetworkBytes)
	check("syncs", got.Syncs, base.Syncs)
	check("disk bytes", got.DiskBytes, base.DiskBytes)
}

func percent(x float64) string { return fmt.Sprintf("%.1f%%", 100*x) }

// cell formats a count, and its percentage of the count with five members.
func cell(count, five int) string {
	return fmt.Sprintf("%s (%.0f%%)", measure.Number(float64(count)), 100*float64(count)/float64(five))
}
