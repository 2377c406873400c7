package integration

import (
	"testing"
	"time"

	"github.com/chord-plugin/chord-plugin/internal/harness/cluster"
)

// TestFreezeOne stops one of five members with SIGSTOP for five seconds, so that its connections stay open
// but unresponsive. When it resumes, it must not answer from stale state.
func TestFreezeOne(t *testing.T) {
	r := startRing(t)
	l := r.startLoad()
	r.must(r.Members[1].Freeze())
	frozen := l.Now()
	l.Run(5 * time.Second)
	thawed := l.Now()
	r.must(r.Members[1].Thaw())
	l.Run(2 * time.Second)
	report := l.Stop()
	others := append([]*cluster.Member{r.Members[0]}, r.Members[2:]...)
	r.requireWrites(report, frozen, thawed, others...)
	r.check(report)
	if report.Writes("b", thawed, report.Ended) == 0 {
		t.Error("no write succeeded at the thawed member")
	}
}
