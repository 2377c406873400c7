package mirror

import (
	"context"
	"time"

	metrics "github.com/armon/go-metrics"
	newmetrics "github.com/hashicorp/go-metrics"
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
		if m.viewState == live || (m.viewState != missing && m.term == nil) {
			asOf, ready = m.asOf, 1
		}
		disk, err := m.diskBytes, m.err
		m.mu.Unlock()
		lag := time.Since(asOf)
		setGauge("ready", ready)
		setGauge("memory_bytes", memory)
		setGauge("disk_bytes", float32(disk))
		setGauge("lag_seconds", float32(lag.Seconds()))
		if err != nil && lag > logDelay && time.Since(logged) > logInterval {
			logged = time.Now()
			m.cfg.Log.Warn("cannot update the mirror of the storage; retrying", "lag", lag.Round(time.Second), "error", err)
		}
	}
}

// setGauge reports to go-metrics under both of its import paths. A host configures only one of them.
func setGauge(name string, value float32) {
	metrics.SetGauge([]string{"chord", "mirror", name}, value)
	newmetrics.SetGauge([]string{"chord", "mirror", name}, value)
}
