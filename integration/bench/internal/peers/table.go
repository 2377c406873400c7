package peers

import (
	"fmt"
	"io"
	"slices"

	"github.com/chord-plugin/chord-plugin/internal/testutil/measure"
)

type comparison struct{ ours, theirs, title string }

// comparisons lists the pairs of systems that get a ratio column. Both systems of a pair use HTTP, or both
// use gRPC.
var comparisons = []comparison{
	{"ring-http", "etcd-http", "ring / etcd, HTTP"},
	{"ring-http", "raft-http", "ring / raft, HTTP"},
	{"ring-plugin", "etcd-grpc", "plugin / gRPC"},
}

// row selects one metric of one workload.
type row struct {
	title, workload string
	metric          metric
}

type table struct {
	title string
	rows  []row
}

// headline is the summary in docs/benchmarks.md.
var headline = table{"Three members", []row{
	{"puts per second, 64 clients", "put-64", rate},
	{"gets per second, 64 clients", "get-64", rate},
	{"transactions of 2 keys per second, 16 clients", "txn-2", rate},
	{"the same with 16 keys", "txn-16", rate},
	{"transactions on popular keys per second, 50 clients", "popular", rate},
	{"listings of 1,000 names per second, 64 clients", "names-64", rate},
	{"median latency of a put, 1 client, ms", "put-1", p50},
	{"median latency of a get, 1 client, ms", "get-1", p50},
	{"longest gap between writes when a member is killed, ms", "kill", gap},
}}

// tables returns the layout of the full results.
func tables() []table {
	var timed []workload
	for _, s := range stages() {
		for _, w := range s.workloads {
			if w.mode == 0 {
				timed = append(timed, w)
			}
		}
	}
	all := []table{
		{title: "Operations per second"},
		{title: "CPU time of all members, ms per operation"},
		{title: "Median latency, ms"},
		{title: "p99 latency, ms"},
	}
	for i, m := range []metric{rate, cpu, p50, p99} {
		for _, w := range timed {
			all[i].rows = append(all[i].rows, row{w.title, w.name, m})
		}
	}
	return append(all, table{"Disk, memory and failover", []row{
		{"disk per member for each new key, bytes", "new", disk},
		{"longest gap between writes when a member is killed, ms", "kill", gap},
		{"longest gap between writes while 100,000 keys are listed, ms", "create", gap},
		{"CPU of an idle member with 20,000 keys, % of a core", "rest", idleCPU},
		{"memory of that member, MiB", "rest", memoryMiB},
		{"peak memory of a member while 100,000 keys are listed, MiB", "names-many", memoryMiB},
	}})
}

// pairs returns the comparisons of which both systems were measured.
func (b *bench) pairs() []comparison {
	measured := func(system string) bool {
		return slices.ContainsFunc(b.kinds, func(k kind) bool { return k.name == system })
	}
	return slices.DeleteFunc(slices.Clone(comparisons), func(c comparison) bool { return !measured(c.ours) || !measured(c.theirs) })
}

// writeTables writes all results as Markdown.
func (b *bench) writeTables(out io.Writer) {
	for _, t := range tables() {
		if formatted := b.format(t, b.pairs()); len(formatted) > 1 {
			fmt.Fprint(out, "\n", formatted.Markdown())
		}
	}
	b.writeLockCost(out)
	for _, k := range b.kinds {
		if n := b.results.totalRetries(k.name); n > 0 {
			fmt.Fprintf(out, "\nOperations that failed and were retried with %s: %d.\n", k.title, n)
		}
	}
}

// writeLockCost compares the CPU time of a put that checks a lock with that of a plain put, if both were
// measured.
func (b *bench) writeLockCost(out io.Writer) {
	header, cells := []string{"Relative to a plain put"}, []string{"CPU time of a put that checks a lock, 64 clients"}
	for _, k := range b.kinds {
		if ratio, measured := ratioOf(b.results["locked-64"][k.name], b.results["put-64"][k.name], cpu); measured {
			header, cells = append(header, k.title), append(cells, measure.Number(ratio))
		}
	}
	if len(cells) > 1 {
		fmt.Fprint(out, "\n", measure.Table{header, cells}.Markdown())
	}
}

// format fills in a table, with a column for each system and each of pairs. It
// omits the rows of workloads that did not run.
func (b *bench) format(t table, pairs []comparison) measure.Table {
	header := []string{t.title}
	for _, k := range b.kinds {
		header = append(header, k.title)
	}
	for _, pair := range pairs {
		header = append(header, pair.title)
	}
	formatted := measure.Table{header}
	for _, r := range t.rows {
		if b.results[r.workload] == nil {
			continue
		}
		cells := []string{r.title}
		for _, k := range b.kinds {
			cells = append(cells, cell(b.results.mean(r.workload, k.name, r.metric)))
		}
		for _, pair := range pairs {
			cells = append(cells, cell(b.results.ratio(r.workload, pair.ours, pair.theirs, r.metric)))
		}
		formatted.Add(cells...)
	}
	return formatted
}

func cell(x float64, measured bool) string {
	if !measured {
		return ""
	}
	return measure.Number(x)
}
