package agent

import (
	"context"
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/internal/base/phrase"
	"github.com/chord-plugin/chord-plugin/internal/base/tick"
	"github.com/chord-plugin/chord-plugin/internal/problem"
)

// Status implements ringadmin.Admin.
func (n *Node) Status(ctx context.Context) (*ringadmin.Status, error) {
	status, err := n.Instance.Status(ctx)
	if err != nil {
		return status, err
	}
	if status.Quorum && !status.Halted && !n.problems.Has(promotionSource) {
		n.confirmHosts(ctx)
		if n.lacksOwnCluster() { // status -check must not pass just after a restart.
			unknown := problem.ServerNotReady.New("the agent at %q has yet to learn which server is active; ask again", n.name)
			problem.AddTo(status, []problem.Problem{unknown})
		}
	}
	status.Hosted = n.hosted
	n.addProblems(status)
	return status, nil
}

// Health implements httpapi.HealthReporter.
func (n *Node) Health() *ringadmin.Status {
	status := n.Instance.Health()
	n.addProblems(status)
	return status
}

// Ping returns unless the node is deadlocked. It needs neither a quorum nor the disk, since a restart would bring
// back neither.
func (n *Node) Ping() { n.HasQuorum() }

// addProblems adds the snapshot schedules, the servers, and the agent's own problems and warnings to the status of its
// node. Of those, only a takeover by another ring affects readiness.
func (n *Node) addProblems(status *ringadmin.Status) {
	if n.problems.Has(promotionSource) {
		status.NotReady = "another ring " + phrase.RingReplaced
	}
	schedules := n.backups.Schedules()
	if status.Keys > 0 { // A schedule takes some seconds to notice the first keys.
		for i := range schedules {
			schedules[i].FoundEmpty = time.Time{}
		}
	}
	if len(schedules) > 0 && status.Standby == nil { // A standby saves nothing until it is promoted.
		status.Snapshots, status.Increments = &schedules, n.backups.Increments()
	}
	n.addHosts(status)
	problem.AddTo(status, n.diagnose(time.Now()))
}

// diagnose returns the problems and warnings that the agent adds to those of its node.
func (n *Node) diagnose(now time.Time) []problem.Problem {
	all := slices.Concat(n.diagnoseSnapshots(), n.audit.diagnose(now), n.logWriter.diagnose(now), n.problems.All())
	for _, c := range n.certificates {
		all = append(all, c.diagnose(now)...)
	}
	report := n.hostReporter.Load()
	if report == nil {
		return append(all, n.diagnoseClusters()...)
	}
	host, found := (*report)()
	return slices.Concat(all, found, n.diagnoseHost(n.name, host))
}

// watchProblems logs the agent's problems until the node is closed. The node logs its own.
func (n *Node) watchProblems() {
	log := problem.Log{To: n.log}
	for {
		log.Update(n.diagnose(time.Now()))
		select {
		case <-tick.Next(problem.CheckInterval):
			n.audit.retryOpen()
		case <-n.ctx.Done():
			return
		}
	}
}
