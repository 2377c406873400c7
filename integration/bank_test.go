package integration

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/integration/internal/bank"
	"github.com/chord-plugin/chord-plugin/internal/harness/cluster"
)

// TestFreezeCoordinators stops two of six members with SIGSTOP in the middle of their transactions, for
// longer than the transaction timeout. The other members must make progress once the timeout expires, and
// the stale transactions must do no harm when the two resume.
func TestFreezeCoordinators(t *testing.T) {
	t.Parallel()
	r := startRing(t, func(c *cluster.Config) { c.Members = 6 })
	t.Logf("seed %d", seed)
	b, err := bank.Open(r.ctx, bank.Config{Seed: seed, Tellers: 8, Think: 40 * time.Millisecond}, r.targets()...)
	r.must(err)
	b.Pause(2 * time.Second)
	frozen := r.Members[4:]
	for _, m := range frozen {
		r.must(m.Freeze())
		b.Rest(m.Name) // a request to a frozen member would block until it times out
	}
	const frozenFor = 10 * time.Second // twice the transaction timeout
	b.Pause(frozenFor)
	for _, m := range frozen {
		r.must(m.Thaw())
		b.Wake(m.Name)
	}
	b.Pause(2 * time.Second)
	report := b.Stop()
	t.Log(report)
	require.Less(t, report.Pause, frozenFor, "no transfer committed while the coordinators were frozen")
	r.must(r.WaitAlive(r.ctx))
	r.must(report.Judge(r.ctx, r.targets()...))
}
