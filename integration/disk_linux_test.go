package integration

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/chord-plugin/chord-plugin/internal/harness/cluster"
	"github.com/chord-plugin/chord-plugin/internal/harness/process"
)

// TestFullDisk makes all disk writes of one member fail. The member must stop serving, log the reason and
// acknowledge no further writes, while the others keep serving.
func TestFullDisk(t *testing.T) {
	r := startRing(t)
	l := r.startLoad()
	m := r.Members[1]
	full := l.Now()
	r.must(m.FillDisk(0))
	r.must(process.Wait(r.ctx, "the member to stop serving", func(ctx context.Context) error {
		if !m.Running() {
			return nil
		}
		s, err := m.Status(ctx)
		if err == nil && s.State != "failed" {
			err = errors.New("its state is " + s.State)
		}
		return err
	}))
	failed := l.Now()
	t.Logf("stopped serving %d ms after its disk filled up", (failed - full).Milliseconds())
	r.must(process.Wait(r.ctx, "the member to log the reason", func(context.Context) error {
		if !m.Said("file too large") {
			return errors.New("not logged yet")
		}
		return nil
	}))
	l.Run(3 * time.Second)
	end := l.Now()

	// Once its disk has space, the member recovers.
	t.Logf("process running: %v", m.Running())
	if m.Running() {
		r.must(m.Kill())
	}
	r.must(m.Restart(r.ctx))
	l.Run(time.Second)
	report := l.Stop()
	if n := report.WritesBegun(m.Name, failed, end); n > 0 {
		t.Errorf("%d writes were acknowledged after the disk had failed", n)
	}
	others := append([]*cluster.Member{r.Members[0]}, r.Members[2:]...)
	r.requireWrites(report, failed, end, others...)
	r.check(report)
}
