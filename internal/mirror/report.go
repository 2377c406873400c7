package mirror

import (
	"context"
	"time"

	metrics "github.com/armon/go-metrics"
)

const (
	// reportInterval is the time between two updates of the metrics.
	reportInterval = time.Second
	// A mirror that has been failing for logDelay says so every logInterval.
	logDelay    = 10 * time.Second
	logInterval = time.Minute
)

// report adds the mirror's state to the host's metrics, and logs lasting failures, until ctx ends.
func (m *Mirror) report(ctx context.Context) {
	var logged time.Time
	for asOf := time.Now(); ctx.Err() == nil; pause(ctx, reportInterval, nil) {
		var memory, ready float32
		m.mu.Lock()
		if m.draft != nil {
			memory = float32(m.draft.size)
		}
		if m.view != nil && (m.live || m.term == nil) {
			asOf, ready = m.asOf, 1
		}
		disk, err := m.diskBytes, m.err
		m.mu.Unlock()
		lag := time.Since(asOf)
		metrics.SetGauge([]string{"chord", "mirror", "ready"}, ready)
		metrics.SetGauge([]string{"chord", "mirror", "memory_bytes"}, memory)
		metrics.SetGauge([]string{"chord", "mirror", "disk_bytes"}, float32(disk))
		metrics.SetGauge([]string{"chord", "mirror", "lag_seconds"}, float32(lag.Seconds()))
		if err != nil && lag > logDelay && time.Since(logged) > logInterval {
			logged = time.Now()
			m.cfg.Log.Warn("cannot update the mirror of the storage; retrying", "lag", lag.Round(time.Second), "error", err)
		}
	}
}
