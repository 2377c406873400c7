package agent

import (
	"context"
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/agent/backup"
)

// Status implements backend.Admin.
func (n *Node) Status(ctx context.Context) (*backend.Status, error) {
	status, err := n.Instance.Status(ctx)
	if err == nil {
		status.Hosted = n.hosted
		n.addProblems(status)
	}
	return status, err
}

// Health implements httpapi.HealthReporter.
func (n *Node) Health() *backend.Status {
	status := n.Instance.Health()
	n.addProblems(status)
	return status
}

// Ping returns unless the node is deadlocked. It needs neither a quorum nor the disk, since a restart would bring
// back neither.
func (n *Node) Ping() { n.HasQuorum() }

// addProblems adds the snapshot schedules, and the agent's own problems and warnings, to the status of its node.
// None of them affects readiness.
func (n *Node) addProblems(status *backend.Status) {
	now := time.Now()
	schedules := n.backups.Schedules()
	if len(schedules) > 0 {
		status.Snapshots = &schedules
	}
	problems, warnings := backup.Diagnose(schedules)
	problems = append(problems, n.audit.problem(now))
	warnings = append(warnings, n.logWriter.warning(now))
	warnings = append(warnings, n.warnings.all()...)
	if problem := n.reloadProblem.Load(); problem != nil {
		problems = append(problems, *problem)
	}
	if n.pod != nil {
		problems = append(problems, n.pod.Problem())
	}
	for _, c := range n.certificates {
		if problem := c.problem.Load(); problem != nil {
			problems = append(problems, *problem)
		}
		urgent, later := c.current.Load().diagnose(now)
		problems, warnings = append(problems, urgent...), append(warnings, later...)
	}
	status.Problems = appendTexts(status.Problems, problems)
	status.Warnings = appendTexts(status.Warnings, warnings)
	n.addHosts(status)
}

// appendTexts returns list with the texts that are not empty, or nil if the result has none.
func appendTexts(list *[]string, texts []string) *[]string {
	texts = slices.DeleteFunc(texts, func(text string) bool { return text == "" })
	if list != nil {
		texts = slices.Concat(*list, texts)
	}
	if len(texts) == 0 {
		return nil
	}
	return &texts
}
