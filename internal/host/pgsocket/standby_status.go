package pgsocket

import (
	"errors"
	"time"

	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/internal/extension"
	"github.com/chord-plugin/chord-plugin/internal/host/hostsql"
	"github.com/chord-plugin/chord-plugin/internal/problem"
)

const (
	// standbyGrace outlasts a failover, and the time in which a standby that serves reads begins to load its state.
	standbyGrace = 20 * time.Second
	// maxLoadPause is longer than OpenBao waits between two attempts to do that.
	maxLoadPause = time.Minute
)

const tenantsAtRisk = "a failover to it would seal the namespaces that have their own seal"

var sealsNamespaces = problem.ServerSealsNamespaces.New("the server on postgres_socket serves no reads as a standby, so %s. "+
	"Upgrade OpenBao to 2.7 or newer, remove disable_standby_reads from its configuration, and restart it. "+
	"If that is done, check that it can reach the active server's cluster_addr", tenantsAtRisk)

// standbyWarnings returns what status says about the reads of a standby. The caller holds s.mu.
func (h *host) standbyWarnings() []problem.Problem {
	if h.product != hostsql.OpenBao || h.state() != ringadmin.HostStandby {
		return nil
	}
	s := &h.standby
	s.mu.Lock()
	defer s.mu.Unlock()
	var remedy string
	switch {
	case !s.servesReads && s.told != "" && time.Since(s.toldAt) > standbyGrace && h.store.HasSealableNamespace():
		return []problem.Problem{sealsNamespaces}
	case s.silence == nil || time.Since(s.lastRead) > maxLoadPause:
		return nil
	case errors.Is(s.silence, extension.ErrAnswersNoStandbys):
		remedy = "Upgrade that agent"
	case s.lastRead.Sub(s.silentSince) > standbyGrace:
		remedy = "Check the network between the two agents, on the mesh's port"
	default:
		return nil
	}
	return []problem.Problem{problem.ServerStandbyReads.New("the standby server on postgres_socket forwards all requests, and %s, "+
		"because its agent %v. %s", tenantsAtRisk, s.silence, remedy)}
}
