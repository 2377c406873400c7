package store

import (
	"sync"
	"time"

	metrics "github.com/armon/go-metrics"

	"github.com/chord-plugin/chord-plugin/internal/base/tick"
)

// reportInterval is the longest delay before a batch shows up in the metrics. Reporting each batch
// separately, between two syncs, would take a sixth of the committer's time.
const reportInterval = 500 * time.Millisecond

// metricsBuffer collects batch statistics and reports them periodically.
type metricsBuffer struct {
	sink      *metrics.Metrics // nil disables metrics
	reporting sync.Mutex

	mu      sync.Mutex
	batches []batchStats
	timer   *time.Timer // set while there are batches
}

type batchStats struct {
	took          time.Duration
	writes, bytes int
}

func (m *metricsBuffer) add(b batchStats) {
	if m.sink == nil {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.batches = append(m.batches, b); m.timer == nil {
		m.timer = time.AfterFunc(tick.Until(reportInterval), m.report)
	}
}

// report flushes everything that was added before the call.
func (m *metricsBuffer) report() {
	m.reporting.Lock()
	defer m.reporting.Unlock()
	m.mu.Lock()
	batches, timer := m.batches, m.timer
	m.batches, m.timer = nil, nil
	m.mu.Unlock()
	if timer == nil {
		return
	}
	timer.Stop()
	bytes := 0
	for _, b := range batches {
		m.sink.AddSample([]string{"store", "commit", "ms"}, float32(b.took.Seconds()*1000))
		m.sink.AddSample([]string{"store", "commit", "writes"}, float32(b.writes))
		bytes += b.bytes
	}
	m.sink.IncrCounter([]string{"store", "bytes"}, float32(bytes))
}

// count increments a counter immediately.
func (m *metricsBuffer) count(name string) {
	if m.sink != nil {
		m.sink.IncrCounter([]string{"store", name}, 1)
	}
}
