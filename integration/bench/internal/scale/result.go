package scale

import (
	"fmt"
	"time"

	"github.com/chord-plugin/chord-plugin/internal/testutil/measure"
)

// result holds the measurements for one number of keys. Memory and disk are in
// bytes, for the member that uses the most.
type result struct {
	keys                                int
	restore, restart, antiEntropy, list time.Duration
	idleMemory, listMemory, disk        int64
	listGrowth                          int64   // memory added at the member that serves the list
	idleCPU                             float64 // fraction of a core per member
}

// resultTable returns a table with one column per result.
func resultTable(results []result) measure.Table {
	var table measure.Table
	row := func(title string, value func(result) string) {
		cells := []string{title}
		for _, r := range results {
			cells = append(cells, value(r))
		}
		table.Add(cells...)
	}
	row("keys", func(r result) string { return fmt.Sprint(r.keys) })
	row("time to restore them", func(r result) string { return seconds(r.restore) })
	row("disk per member; per key", func(r result) string {
		return fmt.Sprintf("%s; %d bytes", mebibytes(r.disk), r.disk/int64(r.keys))
	})
	row("memory of an idle member", func(r result) string { return mebibytes(r.idleMemory) })
	row("restart: time until the member serves", func(r result) string { return seconds(r.restart) })
	row("restart: further time until anti-entropy has finished", func(r result) string { return seconds(r.antiEntropy) })
	row("CPU of an idle member afterward", func(r result) string { return fmt.Sprintf("%.2f%% of a core", 100*r.idleCPU) })
	row("time to list all keys", func(r result) string { return seconds(r.list) })
	row("peak memory of a member during the list", func(r result) string { return mebibytes(r.listMemory) })
	row("memory added at the member that serves the list", func(r result) string { return mebibytes(r.listGrowth) })
	return table
}

func seconds(d time.Duration) string { return fmt.Sprintf("%.1f s", d.Seconds()) }

func mebibytes(n int64) string { return fmt.Sprintf("%d MiB", n>>20) }
