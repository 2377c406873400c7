package vault

import (
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/integration/internal/vaultfleet"
)

const (
	// writers is the number of clients in the load that runs during every fault.
	writers = 4
	// writesPerStep is how many writes must be acknowledged before and after each fault.
	writesPerStep = 100
)

// TestServers takes three servers, whose only storage is the ring of their plugins, through a sequence of
// faults.
func TestServers(t *testing.T) {
	f := newFleet(t, vaultfleet.Config{Servers: 3})
	for _, part := range []struct {
		name string
		run  func(*stage)
	}{
		{"initialize and unseal", startAndUnseal},
		{"one active server and two standbys", checkStandbys},
		{"engines and leases", testEngines},
		{"stop the active server", stopActive},
		{"kill the active server", killActive},
		{"kill the plugin of the active server", killPlugin},
		{"freeze the active server and its plugin", freezeBoth},
		{"freeze the active server alone", freezeAlone},
		{"the initial data survived", checkDataSurvived},
	} {
		if !t.Run(part.name, func(t *testing.T) { runStage(t, f, part.run) }) {
			return // later stages depend on this one
		}
	}
}

func startAndUnseal(s *stage) {
	start := time.Now()
	s.must(s.Start(s.ctx))
	s.Logf("three servers respond after %.1f s", time.Since(start).Seconds())
	for _, server := range s.Servers {
		status, err := server.Health(s.ctx)
		s.must(err)
		require.Equal(s, http.StatusNotImplemented, status)
	}
	start = time.Now()
	s.must(s.Init(s.ctx))
	for _, server := range s.Servers {
		s.must(server.WaitHealth(s.ctx, http.StatusServiceUnavailable))
	}
	s.must(s.Unseal(s.ctx, s.Servers...))
	active := s.active()
	s.Logf("initialized and unsealed after %.1f s; %s is active", time.Since(start).Seconds(), active.Name)
	s.must(s.Mount(s.ctx, active))
}

func checkStandbys(s *stage) {
	active := s.active()
	for _, server := range s.Servers {
		a := s.ok(server, http.MethodGet, "sys/leader", nil)
		require.Equal(s, server == active, a.Get("is_self"))
		require.Equal(s, true, a.Get("ha_enabled"))
		require.Equal(s, "http://"+active.Addr, a.String("leader_address"))
	}
	for i, standby := range s.Others(active) {
		s.must(standby.WaitHealth(s.ctx, http.StatusTooManyRequests))
		path := vaultfleet.KV + "/data/through/" + standby.Name
		s.ok(standby, http.MethodPost, path, map[string]any{"data": map[string]any{"n": i}})
		require.Equal(s, float64(i), s.ok(active, http.MethodGet, path, nil).Get("data", "data", "n"), "a standby must forward writes")
		a, err := standby.AskAlone(s.ctx, s.Root, http.MethodGet, path, nil)
		s.must(err)
		require.Equal(s, http.StatusTemporaryRedirect, a.Status)
		require.Equal(s, "http://"+active.Addr+"/v1/"+path, a.Location)
	}
}

// underLoad runs the load before, during and after a fault. It requires that no read is stale and no write
// is lost.
func (s *stage) underLoad(name string, do func(*vaultfleet.Load)) {
	l := s.StartLoad(s.ctx, name, writers)
	defer l.Stop()
	s.must(l.WaitAcknowledged(s.ctx, writesPerStep))
	do(l)
	s.must(l.WaitAcknowledged(s.ctx, writesPerStep))
	r := l.Stop()
	lost, err := s.Lost(s.ctx, r)
	s.must(err)
	s.Logf("%v; lost %d", r, lost)
	require.Zero(s, lost)
	s.must(r.Check())
	for _, server := range s.Servers {
		s.must(server.WaitHealth(s.ctx, http.StatusOK, http.StatusTooManyRequests))
	}
	s.active()
}

// stopActive checks that a server releases the lock promptly on SIGTERM.
func stopActive(s *stage) {
	s.underLoad("stop", func(*vaultfleet.Load) {
		old := s.active()
		start := time.Now()
		s.must(old.Stop(s.ctx))
		ended := time.Since(start)
		next := s.active(old)
		s.Logf("%s and its plugin exited after %.1f s; %s is active %.1f s after SIGTERM", old.Name, ended.Seconds(), next.Name, time.Since(start).Seconds())
		s.restart(old)
	})
}

// killActive checks that a standby takes over and that the orphaned plugin exits.
func killActive(s *stage) {
	s.underLoad("kill", func(l *vaultfleet.Load) {
		old := s.active()
		start := time.Now()
		plugin, err := old.Kill()
		s.must(err)
		next := s.active(old)
		after := time.Since(start)
		s.must(old.WaitGone(s.ctx, plugin))
		s.Logf("%s is active %.1f s after the SIGKILL of %s, whose plugin exited after %.1f s", next.Name, after.Seconds(), old.Name, time.Since(start).Seconds())
		s.must(l.WaitAcknowledged(s.ctx, writesPerStep))
		s.restart(old)
		require.Equal(s, next, s.active(), "the killed server must return as a standby")
	})
}

// restart starts a stopped server and unseals it.
func (s *stage) restart(server *vaultfleet.Server) {
	s.Helper()
	s.must(server.Start())
	s.must(server.WaitHealth(s.ctx, http.StatusServiceUnavailable))
	s.must(s.Unseal(s.ctx, server))
}

// killPlugin checks that the server logs the failure, steps down, and restarts its plugin.
func killPlugin(s *stage) {
	s.underLoad("plugin", func(*vaultfleet.Load) {
		old := s.active()
		offset := old.LogSize()
		start := time.Now()
		plugin, err := old.KillPlugin()
		s.must(err)
		for _, text := range []string{
			"the storage plugin has died and is being restarted; its locks are lost",
			"leadership lost, stopping active operation",
			"the storage plugin was restarted",
		} {
			line, err := old.WaitSaid(s.ctx, offset, text)
			s.must(err)
			s.Log(line)
		}
		next := s.active()
		s.Logf("%s is active %.1f s after the SIGKILL of the plugin of %s", next.Name, time.Since(start).Seconds(), old.Name)
		again, err := old.PluginPID()
		s.must(err)
		require.NotEqual(s, plugin, again)
	})
}
