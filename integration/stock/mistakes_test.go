//go:build stock

package stock

import (
	"fmt"
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/integration/internal/socketring"
	"github.com/chord-plugin/chord-plugin/integration/internal/vaultfleet"
)

// withMistake runs two healthy servers, and calls mistake with a stopped third one and its agent. The healthy servers
// must be unaffected. With the documented stanza, the third must then work, and its agent report no problem.
func withMistake(t *testing.T, mistake func(f *fleet, s *vaultfleet.Server, i int)) {
	r := startRing(t)
	f := r.startFleet(r.members())
	active := f.active()
	s := f.vault.Others(active)[0]
	i := f.index(s)
	documented := f.stanzas[i]
	f.must(s.Stop(f.ctx))
	f.underLoad(func(*vaultfleet.Load) { mistake(f, s, i) })

	f.kill(s)
	f.stanzas[i] = documented
	f.restart(s)
	f.awaitNamed(active)
	require.NotContains(t, f.problemsOf(r.Members[i]), "postgres_socket")
	f.verify()
	require.Equal(t, 1, f.terms())
}

func TestWithoutHA(t *testing.T) {
	t.Parallel()
	t.Run("beside an active server", func(t *testing.T) {
		withMistake(t, func(f *fleet, s *vaultfleet.Server, i int) {
			f.stanzas[i] = withoutHA(f.agents[i])
			f.must(s.Start())
			f.must(s.WaitHealth(f.ctx, http.StatusServiceUnavailable))
			f.requireRefusedUnseal(s)
		})
	})
	// The initialization succeeds, and its keys work once the stanza is corrected.
	t.Run("from the start", func(t *testing.T) {
		r := startRing(t)
		f := r.newFleet(r.members()[:1], "")
		s, documented := f.vault.Servers[0], f.stanzas[0]
		f.stanzas[0] = withoutHA(f.agents[0])
		f.must(f.vault.Start(f.ctx))
		f.must(f.vault.Init(f.ctx))
		f.requireRefusedUnseal(s)

		f.must(s.Stop(f.ctx))
		f.stanzas[0] = documented
		f.restart(s)
		f.must(f.vault.Mount(f.ctx, f.active()))
		require.NotContains(t, f.problemsOf(r.Members[0]), "postgres_socket")
	})
}

func withoutHA(a agent) string {
	return storage.Block("storage", a.socketDir)
}

// requireRefusedUnseal requires that a server stays sealed, and that both its response and its agent say why.
func (f *fleet) requireRefusedUnseal(s *vaultfleet.Server) {
	const advice = "ha_enabled = "
	var last *vaultfleet.Answer
	for _, key := range f.vault.Keys[:3] {
		last = f.ask(s, http.MethodPut, "sys/unseal", object{"key": key})
	}
	require.False(f, last.OK(), "the unseal succeeded: %s", last.Text)
	require.Contains(f, last.Text, advice)
	f.must(s.WaitHealth(f.ctx, http.StatusServiceUnavailable))
	require.Contains(f, f.problemsOf(f.Members[f.index(s)]), advice)
}

func TestCustomTable(t *testing.T) {
	withMistake(t, func(f *fleet, s *vaultfleet.Server, i int) {
		const advice = "emove table and ha_table"
		f.stanzas[i] = storage.Block("storage", f.agents[i].socketDir, socketring.HA, `table = "secrets"`)
		f.startRefused(s, advice)
		require.Contains(t, f.problemsOf(f.Members[i]), advice)
	})
}

// The second server picks the socket of the active one, which must keep its lock.
func TestSecondServerOnASocket(t *testing.T) {
	withMistake(t, func(f *fleet, s *vaultfleet.Server, i int) {
		active := f.active()
		f.stanzas[i] = f.stanzas[f.index(active)]
		advice := fmt.Sprintf("(process %d) is using this socket; give each server an agent of its own", active.PID())
		f.startRefused(s, advice)
	})
}

// startRefused starts a server, and waits until it logs the agent's advice.
func (f *fleet) startRefused(s *vaultfleet.Server, advice string) {
	f.Helper()
	offset := s.LogSize()
	f.must(s.Start())
	line, err := s.WaitSaid(f.ctx, offset, advice)
	f.must(err)
	f.Log(line)
}
