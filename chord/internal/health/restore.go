package health

import (
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/internal/backup/standby"
	"github.com/chord-plugin/chord-plugin/internal/problem"
)

// usualUpdate is how long the update of a standby may take before it is reported.
const usualUpdate = time.Minute

// restoreProblems describes a restore that has halted the ring, or a standby that does not keep up.
func restoreProblems(conf *ring.Configuration) []problem.Problem {
	switch s := standby.Parse(conf.Restoring); {
	case conf.Restoring == "":
	case s == nil:
		return []problem.Problem{problem.RestoreUnfinished.New("%v", core.CheckNotRestoring(conf))}
	case s.Point == "" && time.Since(s.Time) > usualUpdate:
		return []problem.Problem{problem.StandbyBehind.New("the ring is a %s, and holds no complete state until that has finished. "+
			"Unless it is loading a large snapshot, check the log of its follower", standby.Describe(s))}
	case s.Point != "" && time.Since(s.Time) > standby.MaxAge:
		return []problem.Problem{problem.StandbyBehind.New("the ring is a %s, and has received nothing newer. "+
			"Check the log of its follower, and the increments of the other ring", standby.Describe(s))}
	}
	return nil
}
