package agent

import (
	"fmt"
	"io"
	"net/http"
	"time"

	metrics "github.com/armon/go-metrics"
	sink "github.com/armon/go-metrics/prometheus"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"
)

const (
	// dumpInterval and dumpRetain make SIGUSR1 print the last minute in ten-second intervals.
	dumpInterval = 10 * time.Second
	dumpRetain   = time.Minute
	// metricExpiry is how long a series that is no longer updated, such as one for a departed peer, remains
	// visible to Prometheus.
	metricExpiry = 10 * time.Minute
)

// Metrics collects a node's metrics.
type Metrics struct {
	all  *metrics.Metrics
	dump *metrics.InmemSink
	// handler serves registry in the Prometheus format.
	handler  http.Handler
	registry *prometheus.Registry
	requests *requests
	recent   *recent
}

// NewMetrics creates a node's metrics. They become the process's global metrics, to which memberlist
// reports, unless the node is embedded: in that case the global metrics belong to the host.
func NewMetrics(place Place) (*Metrics, error) {
	registry := prometheus.NewRegistry()
	for _, c := range []prometheus.Collector{collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{})} {
		if err := registry.Register(c); err != nil {
			return nil, fmt.Errorf("metrics: %w", err)
		}
	}
	shown, err := sink.NewPrometheusSinkFrom(withDefinitions(sink.PrometheusOpts{Expiration: metricExpiry, Registerer: registry}))
	if err != nil {
		return nil, fmt.Errorf("metrics: %w", err)
	}
	m := &Metrics{
		dump:    metrics.NewInmemSink(dumpInterval, dumpRetain),
		handler: promhttp.HandlerFor(registry, promhttp.HandlerOpts{}), registry: registry, requests: newRequests(), recent: newRecent(time.Now),
	}
	if err := registry.Register(m.requests.seconds); err != nil {
		return nil, fmt.Errorf("metrics: %w", err)
	}
	conf := metrics.DefaultConfig("chord")
	conf.EnableHostname = false
	conf.EnableRuntimeMetrics = false // the Go collector provides them
	begin := metrics.NewGlobal
	if place == Embedded {
		begin = metrics.New
	}
	if m.all, err = begin(conf, metrics.FanoutSink{m.dump, shown, m.recent}); err != nil {
		return nil, fmt.Errorf("metrics: %w", err)
	}
	return m, nil
}

// observeRequest records a completed HTTP request or call of the host.
func (m *Metrics) observeRequest(kind string, code int, took time.Duration) {
	m.requests.observe(kind, code, took)
	m.recent.observeRequest(kind, code, took)
}

// Dump prints the last minute's metrics to w on every SIGUSR1, until stop is called.
func (m *Metrics) Dump(w io.Writer) (stop func()) {
	return metrics.NewInmemSignal(m.dump, metrics.DefaultSignal, w).Stop
}
