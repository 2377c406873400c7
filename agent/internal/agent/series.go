package agent

import (
	"context"
	"strconv"
	"time"

	sink "github.com/armon/go-metrics/prometheus"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/httpapi"
	"github.com/chord-plugin/chord-plugin/internal/problem"
)

// seriesPrefix is the prefix of all of the node's metric names.
const seriesPrefix = "chord_"

// Metric types.
const (
	counter   = "counter"
	gauge     = "gauge"
	summary   = "summary"
	histogram = "histogram"
)

// Series describes a metric that /v1/agent/metrics exposes.
type Series struct {
	// Name omits the chord_ prefix.
	Name, Kind string
	// Meaning is the help text, including the unit. AlertWhen says when the metric needs attention. It is
	// empty for a metric that is only useful together with another.
	Meaning, AlertWhen string

	// state computes the value from the node's state. It returns false if the value is unknown.
	state func(s *nodeState) (float64, bool)
}

// AllSeries lists the metrics that a node exposes from startup, apart from the Go runtime, process and
// memberlist metrics.
var AllSeries = []Series{
	{"node_info", gauge, "Always 1; labeled with the node's `version` and `role`", "members run different versions for a long time", nil},
	{"serving", gauge, "1 while the node is serving requests", "0 for several minutes", func(s *nodeState) (float64, bool) { return boolValue(s.State == "serving"), true }},
	{"ready", gauge, "1 while the node holds its copies and can serve", "0 for longer than a join takes", func(s *nodeState) (float64, bool) { return boolValue(s.Ready()), true }},
	{"quorum", gauge, "1 while every key has a quorum of owners that answer this node", "0", func(s *nodeState) (float64, bool) { return boolValue(s.Quorum), true }},
	{"may_fail", gauge, "Number of further member failures that the ring can tolerate", "0 or less", func(s *nodeState) (float64, bool) {
		if s.MayFail == nil {
			return 0, false
		}
		return float64(*s.MayFail), true
	}},
	{"zone_may_fail", gauge, "1 while the ring can tolerate the loss of any one zone; absent if the ring has no zones", "0 in a ring with three or more zones", func(s *nodeState) (float64, bool) {
		if s.ZoneMayFail == nil {
			return 0, false
		}
		return boolValue(*s.ZoneMayFail), true
	}},
	{"problems", gauge, "Number of problems that `status` reports", "any", func(s *nodeState) (float64, bool) {
		if s.Problems == nil {
			return 0, true
		}
		return float64(len(*s.Problems)), true
	}},
	{kindSeries, gauge, "Number of problems and warnings, labeled with `kind` and `severity`; absent for a kind that has none", "any with the severity `problem`", nil},
	{"members", gauge, "Number of members in the ring", "", func(s *nodeState) (float64, bool) { return float64(s.Members), true }},
	{"members_alive", gauge, "Number of live members", "below `chord_members`", func(s *nodeState) (float64, bool) { return float64(s.Alive), true }},
	{unhealthySeries, gauge, "1 for each member that something is wrong with, labeled with `member` and `condition`; absent otherwise", "any for several minutes", nil},
	{"zone_members", gauge, "Number of members in each zone, labeled with `ring_zone`; absent if the ring has no zones", "", nil},
	{"zone_members_alive", gauge, "Number of live members in each zone, labeled with `ring_zone`; absent if the ring has no zones", "0", nil},
	{"ring_epoch", gauge, "Epoch of the ring's configuration", "", func(s *nodeState) (float64, bool) { return float64(s.Epoch), true }},
	{"ring_changing", gauge, "1 while a ring change is in progress", "1 for an hour", func(s *nodeState) (float64, bool) { return boolValue(s.Change != ""), true }},
	{"ring_shrunk", gauge, "1 while the ring has shrunk so far that it tolerates no failure, unless `intended_members` accepts that size", "1", nil},
	{"keys", gauge, "Number of keys on this node; above 20,000 keys or 16 MiB of names, an estimate that includes recent overwrites and deletions", "", func(s *nodeState) (float64, bool) { return float64(s.Keys), true }},
	{"data_bytes", gauge, "Disk space that the data directory occupies, as `du` counts it, in bytes", "", func(s *nodeState) (float64, bool) { return float64(s.DiskBytes), true }},
	{"copies_behind", gauge, "Number of members with which anti-entropy repair is pending", "above 0 for an hour", func(s *nodeState) (float64, bool) {
		if s.Repair == nil {
			return 0, false
		}
		return float64(len(s.Repair.Behind)), true
	}},
	{"certificate_ends_seconds", gauge, "Earliest expiry of the node's certificates, in Unix time", "less than 14 days away", func(s *nodeState) (float64, bool) {
		return float64(s.certExpiry.Unix()), !s.certExpiry.IsZero()
	}},
	{"snapshot_seconds", gauge, "Time of the ring's last scheduled snapshot or of the last full snapshot taken through this node, in Unix time; 0 if none is known", "more than a day or two intervals ago on every member", func(s *nodeState) (float64, bool) {
		return float64(max(s.api.Snapshot.Unix(), s.scheduledAt, 0)), true
	}},
	{"snapshot_overdue", gauge, "1 if a schedule of the ring has saved no snapshot for two intervals", "1: `status` gives the cause", func(s *nodeState) (float64, bool) { return s.snapshotOverdue, true }},
	{"unsaved_seconds", gauge, "Period whose writes are in neither a snapshot nor an increment, in seconds; absent without `snapshot_increment`", "more than four intervals and a minute: `status` gives the cause", func(s *nodeState) (float64, bool) {
		if s.Increments == nil {
			return 0, false
		}
		return s.Increments.UnsavedSeconds, true
	}},
	{"increment_interval_seconds", gauge, "The setting `snapshot_increment` of the ring's nodes, in seconds; absent without it", "", func(s *nodeState) (float64, bool) {
		if s.Increments == nil {
			return 0, false
		}
		return s.Increments.IntervalSeconds, true
	}},
	{"standby_point_seconds", gauge, "Time of the point that a standby ring holds, in Unix time; 0 during an update, and absent in any other ring", "more than 30 minutes ago: check the follower", func(s *nodeState) (float64, bool) {
		if s.Standby == nil || s.Standby.Point == "" {
			return 0, s.Standby != nil
		}
		return float64(s.Standby.Time.Unix()), true
	}},
	{"snapshot_interval_seconds", gauge, "The setting `snapshot_interval`, in seconds; 0 without `snapshot_dir`", "", func(s *nodeState) (float64, bool) { return s.snapshotInterval.Seconds(), true }},
	{"snapshot_failures", counter, "Scheduled snapshots that this node failed to save", "any: the log gives the cause", func(s *nodeState) (float64, bool) { return float64(s.snapshotFailures), true }},
	{"host_active", gauge, "1 while the server on `postgres_socket` is active; absent without that setting", "no agent of a cluster has 1 for a minute", func(s *nodeState) (float64, bool) {
		return boolValue(s.Host != nil && s.Host.State == ringadmin.HostActive), s.Host != nil
	}},
	{"host_standby", gauge, "1 while that server waits for the lock; absent without `postgres_socket`", "no agent of a cluster has 1: no server could take over", func(s *nodeState) (float64, bool) {
		return boolValue(s.Host != nil && s.Host.State == ringadmin.HostStandby), s.Host != nil
	}},
	{"host_connections", gauge, "Number of that server's connections; absent without `postgres_socket`", "", func(s *nodeState) (float64, bool) {
		if s.Host == nil {
			return 0, false
		}
		return float64(s.Host.Connections), true
	}},
	{"audit_lost", counter, "Entries that could not be written to the audit log", "any: `status` gives the cause", func(s *nodeState) (float64, bool) { return float64(s.auditLost), true }},
	{"http_in_flight", gauge, "Number of data requests in progress", "near the limit of 1,024", func(s *nodeState) (float64, bool) { return float64(s.api.InFlight), true }},
	{"http_waiting", gauge, "Number of waiting blocking queries and watches", "", func(s *nodeState) (float64, bool) { return float64(s.api.Waiting), true }},
	{"http_seconds", histogram, "Latency of HTTP requests and of the host's calls in seconds, by `kind` (read, write, wait, other) and `code` (2xx to 5xx)", "1% are 5xx, or latency is higher than usual", nil},

	{"disk_free_bytes", gauge, "Free space on the data directory's disk, in bytes", "it will run out within hours", nil},
	{"disk_size_bytes", gauge, "Size of the data directory's disk, in bytes", "", nil},
	{"store_commit_ms", summary, "Disk sync latency, in milliseconds", "above 500: a slow disk is delaying all writes", nil},
	{"store_commit_writes", summary, "Number of writes per disk sync", "", nil},
	{"store_bytes", counter, "Bytes written to the store", "", nil},
	{"store_stalls", counter, "Writes that stalled waiting for the disk", "any", nil},
	{"store_failures", counter, "Fatal store failures, which stop the node", "any", nil},

	{"clock_ahead_seconds", gauge, "How far this node's clock is ahead of the other nodes' clocks, in seconds", "more than half of `max_clock_drift`", nil},
	{"repair_received", counter, "Copies repaired on this member", "it rises although no member was down", nil},
	{"repair_given", counter, "Copies that this member repaired on others", "it rises although no member was down", nil},
	{"tombstones_forgotten", counter, "Tombstones removed, freeing their space", "it stays flat while keys are being deleted: an owner is down", nil},
	{"fence_refused", counter, "Writes by former lock holders that were submitted to this node and rejected; the log identifies them", "any: a host was paused, or ignores a lost lock", nil},
	{"fence_accepts_refused", counter, "Writes by former lock holders that arrived from other members and were rejected", "", nil},
	{"votes_unanimous", counter, "Transactions that this member committed in one round trip", "", nil},
	{"votes_majority", counter, "Transactions that this member committed in two round trips, because not all members voted in time", "it keeps rising although all members are up: one is slow or far away", nil},
	{"votes_aborted", counter, "Votes on this member's transactions that failed, usually because of a conflict; the transaction is retried", "", nil},
	{"votes_settled", counter, "Votes that stayed open until this member asked the others for their outcome", "it rises although no member failed: a disk or the network stalls", nil},
	{"sessions_here", gauge, "Number of sessions whose TTL this member tracks", "", nil},
	{"lifetimes_ended", counter, "Sessions and keys that this member expired", "", nil},
	{"watch_calls", gauge, "Number of waiting watch calls", "", nil},
	{"watch_watched", gauge, "Number of watched keys and prefixes", "", nil},
	{"feed_calls", gauge, "Number of calls of the change feed in progress, including those that wait", "", nil},
	{"feed_too_old", counter, "Cursors of the change feed that were too old, so that their readers had to start over", "it keeps rising: a reader falls behind the change log, or a member that its cursor needs is down", nil},

	{"mesh_connected", gauge, "Number of direct connections to other nodes", "it falls", nil},
	{"mesh_connections", counter, "Connections established", "", nil},
	{"mesh_connections_lost", counter, "Connections lost", "it rises although no node restarts", nil},
	{"mesh_dials_failed", counter, "Failed connection attempts", "it rises", nil},
	{"mesh_refused", counter, "Connections rejected, for example from another ring or with a bad certificate", "any", nil},
	{"mesh_awaiting_full", counter, "Connections dropped because too many arrived at once", "any", nil},
	{"mesh_frames_sent", counter, "Messages sent", "", nil},
	{"mesh_frames_received", counter, "Messages received", "", nil},
	{"mesh_bytes_sent", counter, "Bytes sent", "", nil},
	{"mesh_bytes_received", counter, "Bytes received", "", nil},
	{"mesh_cross_zone_bytes_sent", counter, "Bytes sent to nodes in other zones; labeled with `peer_zone`", "", nil},
	{"mesh_cross_zone_bytes_received", counter, "Bytes received from nodes in other zones; labeled with `peer_zone`", "", nil},
	{"mesh_writes", counter, "Socket writes, each of which can carry several messages", "", nil},
	{"mesh_queue_full", counter, "Messages dropped because a peer is too slow", "it rises: the peer or the network is overloaded", nil},
	{"mesh_busy", counter, "Calls rejected because too many were in progress", "it rises: this node is overloaded", nil},
	{"mesh_no_route", counter, "Messages that had no route", "it rises although all nodes are alive", nil},
	{"mesh_replies_dropped", counter, "Replies that could not be sent", "", nil},
	{"mesh_late_responses", counter, "Replies that arrived after the caller had stopped waiting", "", nil},
	{"mesh_sends_dropped", counter, "Incoming messages dropped because they were malformed or of an unknown type", "", nil},
	{"mesh_relayed", counter, "Messages relayed between other nodes", "", nil},
	{"mesh_relay_dropped", counter, "Relayed messages that were dropped", "", nil},
	{"mesh_relay_received", counter, "Messages received through a relay", "it rises: two nodes cannot reach each other directly", nil},
	{"mesh_hops", counter, "Total hops of the messages received through a relay", "", nil},
	{"mesh_peers_dropped", counter, "Nodes dropped because the peer table was full", "any", nil},

	{"gossip_refused_ring", counter, "Nodes rejected by gossip because they belong to another ring", "any", nil},
	{"gossip_refused_meta", counter, "Nodes rejected by gossip because their metadata is invalid", "any", nil},
	{"gossip_refused_name", counter, "Nodes rejected by gossip because their name is already in use", "any", nil},
	{"gossip_events_dropped", counter, "Gossip events dropped because they arrived too quickly; the latest event for each node is kept", "", nil},
}

// unhealthySeries has one series for each entry of ringadmin.Status.Unhealthy.
const unhealthySeries = "member_unhealthy"

// kindSeries has one series for each kind in ringadmin.Status.Diagnostics.
const kindSeries = "problems_by_kind"

// zoneLabel is not "zone", because scrape configurations often attach that label to their targets.
const zoneLabel = "ring_zone"

// zoneSeries computes the gauges that have one series per zone, by name.
var zoneSeries = map[string]func(ringadmin.ZoneStatus) int{
	"zone_members":       func(z ringadmin.ZoneStatus) int { return z.Members },
	"zone_members_alive": func(z ringadmin.ZoneStatus) int { return z.Alive },
}

func boolValue(b bool) float64 {
	if b {
		return 1
	}
	return 0
}

// withDefinitions makes the sink expose every series from startup. Prometheus does not count the first
// increase of a series that did not exist before.
func withDefinitions(opts sink.PrometheusOpts) sink.PrometheusOpts {
	for _, s := range AllSeries {
		if s.state != nil {
			continue // stateCollector exposes it
		}
		name := []string{seriesPrefix + s.Name}
		switch s.Kind {
		case counter:
			opts.CounterDefinitions = append(opts.CounterDefinitions, sink.CounterDefinition{Name: name, Help: s.Meaning})
		case gauge:
			if zoneSeries[s.Name] == nil && s.Name != "node_info" && s.Name != unhealthySeries && s.Name != kindSeries {
				opts.GaugeDefinitions = append(opts.GaugeDefinitions, sink.GaugeDefinition{Name: name, Help: s.Meaning})
			}
		case summary:
			opts.SummaryDefinitions = append(opts.SummaryDefinitions, sink.SummaryDefinition{Name: name, Help: s.Meaning})
		}
	}
	return opts
}

// nodeState is the input from which gauges are computed.
type nodeState struct {
	*ringadmin.Status
	api        httpapi.Stats
	certExpiry time.Time
	auditLost  uint64
	// The remaining fields describe the snapshot schedule, and are zero without one.
	scheduledAt      int64
	snapshotInterval time.Duration
	snapshotFailures uint64
	snapshotOverdue  float64
}

// collectTimeout bounds the time to read the node's state during a scrape.
const collectTimeout = time.Second

// stateCollector exposes the node's state at the time of each scrape.
type stateCollector struct {
	node  *Node
	descs map[string]*prometheus.Desc
}

func newStateCollector(n *Node) *stateCollector {
	w := &stateCollector{n, map[string]*prometheus.Desc{}}
	for _, s := range AllSeries {
		switch {
		case s.state != nil:
			w.descs[s.Name] = prometheus.NewDesc(seriesPrefix+s.Name, s.Meaning, nil, nil)
		case s.Name == unhealthySeries:
			w.descs[s.Name] = prometheus.NewDesc(seriesPrefix+s.Name, s.Meaning, []string{"member", "condition"}, nil)
		case s.Name == kindSeries:
			w.descs[s.Name] = prometheus.NewDesc(seriesPrefix+s.Name, s.Meaning, []string{"kind", "severity"}, nil)
		case zoneSeries[s.Name] != nil:
			w.descs[s.Name] = prometheus.NewDesc(seriesPrefix+s.Name, s.Meaning, []string{zoneLabel}, nil)
		}
	}
	w.descs["node_info"] = prometheus.NewDesc(seriesPrefix+"node_info", "Always 1; labeled with the node's version and role", []string{"version", "role"}, nil)
	return w
}

// Describe implements prometheus.Collector.
func (w *stateCollector) Describe(to chan<- *prometheus.Desc) {
	for _, d := range w.descs {
		to <- d
	}
}

// Collect implements prometheus.Collector.
func (w *stateCollector) Collect(to chan<- prometheus.Metric) {
	ctx, cancel := context.WithTimeout(w.node.ctx, collectTimeout)
	defer cancel()
	status, err := w.node.Status(ctx)
	if err != nil || w.node.ctx.Err() != nil {
		return // the node has stopped
	}
	state := &nodeState{Status: status, auditLost: w.node.audit.losses.get().total}
	if w.node.api != nil {
		state.api = w.node.api.Stats()
	}
	if s := w.node.schedule.Load(); s != nil {
		state.scheduledAt, state.snapshotInterval, state.snapshotFailures = s.Latest(), s.Interval, s.Failures()
	}
	for _, s := range w.node.backups.Schedules() {
		if state.scheduledAt = max(state.scheduledAt, s.Last.Time.Unix()); s.Overdue {
			state.snapshotOverdue = 1
		}
	}
	for _, c := range w.node.certificates {
		if ends := c.current.Load().expires(); state.certExpiry.IsZero() || ends.Before(state.certExpiry) {
			state.certExpiry = ends
		}
	}
	to <- prometheus.MustNewConstMetric(w.descs["node_info"], prometheus.GaugeValue, 1, status.Version, status.Role)
	for _, s := range AllSeries {
		if s.state == nil {
			continue
		}
		kind := prometheus.GaugeValue
		if s.Kind == counter {
			kind = prometheus.CounterValue
		}
		if v, known := s.state(state); known {
			to <- prometheus.MustNewConstMetric(w.descs[s.Name], kind, v)
		}
	}
	w.collectKinds(to, status)
	if status.Unhealthy != nil {
		for _, m := range *status.Unhealthy {
			to <- prometheus.MustNewConstMetric(w.descs[unhealthySeries], prometheus.GaugeValue, 1, m.Name, m.Condition)
		}
	}
	if status.Zones == nil {
		return
	}
	for name, value := range zoneSeries {
		for _, z := range *status.Zones {
			to <- prometheus.MustNewConstMetric(w.descs[name], prometheus.GaugeValue, float64(value(z)), z.Name)
		}
	}
}

func (w *stateCollector) collectKinds(to chan<- prometheus.Metric, status *ringadmin.Status) {
	for _, severity := range []string{ringadmin.SeverityProblem, ringadmin.SeverityWarning} {
		counts := map[string]float64{}
		for _, d := range problem.In(status, severity) {
			counts[d.Kind]++
		}
		for kind, count := range counts {
			to <- prometheus.MustNewConstMetric(w.descs[kindSeries], prometheus.GaugeValue, count, kind, severity)
		}
	}
}

// requestBuckets are the upper bounds of the latency histogram's buckets, in seconds.
var requestBuckets = []float64{.001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5, 10, 30}

// requests records the latency of HTTP requests and of the host's calls.
type requests struct {
	seconds *prometheus.HistogramVec
	// common holds the series that exist from startup. Finding them here avoids hashing labels on every call.
	common map[requestClass]prometheus.Observer
}

// requestClass is a kind of request and the first digit of its status.
type requestClass struct {
	kind  string
	digit int
}

func newRequests() *requests {
	r := &requests{common: map[requestClass]prometheus.Observer{}}
	r.seconds = prometheus.NewHistogramVec(prometheus.HistogramOpts{Name: seriesPrefix + "http_seconds", Help: "Latency of HTTP requests and of the host's calls in seconds", Buckets: requestBuckets}, []string{"kind", "code"})
	for _, kind := range httpapi.Kinds {
		for _, digit := range []int{2, 4, 5} {
			class := requestClass{kind, digit}
			r.common[class] = r.of(class)
		}
	}
	return r
}

func (r *requests) of(class requestClass) prometheus.Observer {
	if series, ok := r.common[class]; ok {
		return series
	}
	return r.seconds.WithLabelValues(class.kind, strconv.Itoa(class.digit)+"xx")
}

func (r *requests) observe(kind string, code int, took time.Duration) {
	r.of(requestClass{kind, code / 100}).Observe(took.Seconds())
}
