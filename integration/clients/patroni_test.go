package clients

import (
	"context"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/internal/harness/cluster"
)

const (
	// bootstrapTimeout is how long the first server may take to create its database, and the others to copy
	// it.
	bootstrapTimeout = 90 * time.Second
	// failoverTimeout is how long it may take for another server to become the primary. It is Patroni's
	// TTL, which sessions must honor as they do in Consul, plus Patroni's own steps on a busy machine.
	failoverTimeout = patroniTTL*time.Second + 15*time.Second
	// pollInterval is how often the test asks the servers which one is the primary.
	pollInterval = 50 * time.Millisecond
)

// servers is three Patroni machines, each with its own agent.
type servers struct {
	t        *testing.T
	ring     *cluster.Cluster
	machines []*machine
	// primaries lists the machines that have accepted writes, in order.
	primaries []*machine
}

// awaitNewPrimary polls the machines until a different one is the primary, and returns it.
func (s *servers) awaitNewPrimary(timeout time.Duration) *machine {
	s.t.Helper()
	known := len(s.primaries)
	for deadline := time.Now().Add(timeout); len(s.primaries) == known; time.Sleep(pollInterval) {
		if time.Now().After(deadline) {
			for _, m := range s.machines {
				s.t.Log(m.logTail())
			}
			s.t.Fatalf("no new primary within %v", timeout)
		}
		s.poll()
	}
	return s.primaries[known]
}

// poll asks each machine once whether it is the primary. Two simultaneous primaries would show up as
// alternating entries in primaries.
func (s *servers) poll() {
	s.t.Helper()
	for _, m := range s.machines {
		ctx, cancel := context.WithTimeout(s.t.Context(), time.Second)
		primary := m.primary(ctx)
		cancel()
		if !primary || len(s.primaries) > 0 && s.primaries[len(s.primaries)-1] == m {
			continue
		}
		require.NotContains(s.t, s.primaries, m, "%s accepts writes again, after another server did", m.name)
		s.primaries = append(s.primaries, m)
	}
}

// agent returns the agent of a machine.
func (s *servers) agent(m *machine) *cluster.Member {
	for i, other := range s.machines {
		if other == m {
			return s.ring.Members[i]
		}
	}
	return nil
}

// TestPatroni first restarts the primary's agent, which must not cause a failover. It then fails the
// primary's machine, and later kills the next primary's agent permanently. There must never be more than
// one primary, and each failover must take no longer than Patroni promises on Consul.
func TestPatroni(t *testing.T) {
	dir, err := os.MkdirTemp("", "patroni-") // only root could enter t.TempDir
	require.NoError(t, err)
	require.NoError(t, os.Chmod(dir, 0o755))
	s := &servers{t: t}
	t.Cleanup(func() {
		for _, m := range s.machines {
			require.NoError(t, m.fail())
		}
		require.NoError(t, os.RemoveAll(dir))
	})
	s.ring, err = cluster.New(cluster.Config{Binary: agentBinary, Dir: t.TempDir(), Members: 3, Patience: time.Minute})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, s.ring.Close()) })
	require.NoError(t, s.ring.Start(t.Context()))
	for i, name := range []string{"one", "two", "three"} {
		m, err := startMachine(dir, name, s.ring.Members[i].HTTPAddr)
		require.NoError(t, err)
		s.machines = append(s.machines, m)
	}
	first := s.awaitNewPrimary(bootstrapTimeout)
	s.awaitReplicas(first, 2)

	require.NoError(t, s.agent(first).Stop())
	require.NoError(t, s.agent(first).Restart(t.Context()))
	s.requireStaysPrimary(first, "its agent was restarted")

	begun := time.Now()
	require.NoError(t, first.fail())
	second := s.awaitNewPrimary(failoverTimeout)
	t.Logf("%s is the primary %.1f s after the machine of %s failed", second.name, time.Since(begun).Seconds(), first.name)
	s.awaitReplicas(second, 1)

	begun = time.Now()
	require.NoError(t, s.agent(second).Kill())
	third := s.awaitNewPrimary(failoverTimeout)
	t.Logf("%s is the primary %.1f s after the agent of %s was killed", third.name, time.Since(begun).Seconds(), second.name)
	s.requireStaysPrimary(third, "the former primary runs without an agent")
}

// requireStaysPrimary checks for half a TTL that m remains the only primary.
func (s *servers) requireStaysPrimary(m *machine, situation string) {
	s.t.Helper()
	known := len(s.primaries)
	for end := time.Now().Add(patroniTTL * time.Second / 2); time.Now().Before(end); time.Sleep(pollInterval) {
		s.poll()
		require.Len(s.t, s.primaries, known, "%s is not the only primary; %s", m.name, situation)
	}
	require.True(s.t, m.primary(s.t.Context()), "%s is no longer the primary; %s\n%s", m.name, situation, m.logTail())
}

// awaitReplicas waits until the given number of replicas stream from the primary.
func (s *servers) awaitReplicas(primary *machine, others int) {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), bootstrapTimeout)
	defer cancel()
	for n := 0; n < others; time.Sleep(pollInterval) {
		err := primary.conn.QueryRow(ctx, "select count(*) from pg_stat_replication where state = 'streaming' and application_name <> 'pg_basebackup'").Scan(&n)
		if err != nil {
			for _, m := range s.machines {
				s.t.Log(m.logTail())
			}
		}
		require.NoError(s.t, err, "%d replicas stream from %s", n, primary.name)
	}
}
