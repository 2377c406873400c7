package integration

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/integration/internal/lists"
	"github.com/chord-plugin/chord-plugin/internal/harness/cluster"
)

// TestListsWhileTheRingChanges has members join, die and leave while clients append to lists in
// transactions, some of them fenced. The whole history, across all ring changes, must be strictly
// serializable.
func TestListsWhileTheRingChanges(t *testing.T) {
	t.Parallel()
	r := startRing(t, func(c *cluster.Config) { c.Members, c.Founders = 5, 3 })
	t.Logf("seed %d", seed)
	l := lists.Start(lists.Config{Seed: seed, Think: 40 * time.Millisecond}, r.targets()...)
	defer l.Stop()
	a, b, c, d, e := r.Members[0], r.Members[1], r.Members[2], r.Members[3], r.Members[4]
	l.Rest(d.Name)
	l.Rest(e.Name)
	l.Pause(2 * time.Second)
	r.must(d.Start())
	r.awaitFinal(a, b, c, d)
	l.Wake(d.Name)
	r.must(e.Start())
	r.awaitFinal(r.Members...)
	l.Wake(e.Name)
	l.Rest(c.Name)
	r.must(c.Kill())
	l.Pause(2 * time.Second)
	r.must(c.Start())
	r.awaitFinal(r.Members...)
	l.Wake(c.Name)
	l.Rest(b.Name)
	r.must(b.Leave(r.ctx))
	r.awaitFinal(a, c, d, e)
	l.Pause(2 * time.Second)
	report := l.Stop()
	t.Log(report)
	require.Positive(t, report.Fenced, "no fenced transaction committed")
	r.must(report.Judge(r.ctx, r.targets(a, c, d, e)...))
}
