package integration

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/harness/cluster"
)

// TestPartition splits the ring into groups of two and three members. The majority must keep serving. The
// minority must complete no operation, and must serve again after the partition heals.
func TestPartition(t *testing.T) {
	r := startRing(t, func(c *cluster.Config) { c.Proxied = true })
	l := r.startLoad()
	minority, majority := r.Members[:2], r.Members[2:]
	cut := l.Now()
	r.Network.Cut(minority, majority)

	// Wait longer than each side takes to declare the other dead.
	target := r.targets(minority[0])[0].Backend
	ctx, cancel := context.WithTimeout(r.ctx, 4*time.Second)
	_, err := target.Get(ctx, "shared/0", backend.GetOptions{})
	cancel()
	require.ErrorIs(t, err, backend.ErrNoQuorum, "a read in the minority")
	e := new(backend.Error)
	require.True(t, errors.As(err, &e))
	require.Equal(t, []int{2, 5}, []int{e.Answered, e.Owners})
	for _, m := range minority {
		r.must(m.WaitAlive(r.ctx, 2))
	}
	for _, m := range majority {
		r.must(m.WaitAlive(r.ctx, 3))
	}
	l.Run(2 * time.Second)

	healed := l.Now()
	r.Network.Heal()
	for _, m := range r.Members {
		r.must(m.WaitAlive(r.ctx, 5))
	}
	t.Logf("all members see each other %d ms after the partition healed", (l.Now() - healed).Milliseconds())
	served := l.Now()
	l.Run(2 * time.Second)
	report := l.Stop()

	r.requireWrites(report, cut, healed, majority...)
	for _, m := range minority {
		// Writes that were in flight when the partition began may still have succeeded.
		if n := report.Writes(m.Name, cut+100*time.Millisecond, healed); n > 0 {
			t.Errorf("%d writes succeeded at %s in the minority", n, m.Name)
		}
		if n := report.Writes(m.Name, served, report.Ended); n == 0 {
			t.Errorf("no write succeeded at %s after the partition healed", m.Name)
		}
	}
	r.check(report)
}

// TestIsolateOne isolates one member twice, as a bad cable would.
func TestIsolateOne(t *testing.T) {
	r := startRing(t, func(c *cluster.Config) { c.Proxied = true })
	l := r.startLoad()
	cut := l.Now()
	for range 2 {
		r.Network.Cut(r.Members[:1])
		l.Run(3 * time.Second)
		r.Network.Heal()
		l.Run(2 * time.Second)
	}
	end := l.Now()
	report := l.Stop()
	r.requireWrites(report, cut, end, r.Members[1:]...)
	r.check(report)
}
