package problem

import (
	"slices"
	"time"

	"github.com/hashicorp/go-hclog"
)

const (
	// CheckInterval is how often a node looks for problems.
	CheckInterval = time.Second
	// logChecks is how many checks in a row must find a problem before it is logged. A restart passes through several
	// conditions that end by themselves.
	logChecks = 3
)

// A Log logs each problem once when it begins, and once when it ends. It is not safe for concurrent use.
type Log struct {
	To hclog.Logger

	open []episode
}

// An episode is a problem from the first check that has found it until the first that has not.
type episode struct {
	Problem
	began  time.Time
	checks int
}

func (e episode) fields() []any {
	fields := []any{"kind", e.Kind.Name, "severity", e.Kind.Severity}
	if e.Subject != "" {
		fields = append(fields, "subject", e.Subject)
	}
	return fields
}

// Update takes the result of a check.
func (l *Log) Update(found []Problem) {
	var open []episode
	for _, p := range found {
		if indexOf(open, p) >= 0 {
			continue
		}
		e := episode{began: time.Now()}
		known := indexOf(l.open, p)
		if known >= 0 {
			e = l.open[known]
		}
		e.Problem = p
		e.checks++
		if e.checks == logChecks {
			l.To.Warn(p.Message, e.fields()...)
		}
		open = append(open, e)
	}
	for _, e := range l.open {
		if e.checks >= logChecks && indexOf(open, e.Problem) < 0 {
			l.To.Info("resolved", append(e.fields(), "after", time.Since(e.began).Round(time.Second))...)
		}
	}
	l.open = open
}

func indexOf(episodes []episode, p Problem) int {
	return slices.IndexFunc(episodes, func(e episode) bool { return e.Kind == p.Kind && e.Subject == p.Subject })
}
