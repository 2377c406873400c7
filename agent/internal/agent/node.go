package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"regexp"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/go-hclog"

	"github.com/chord-plugin/chord-plugin/agent/internal/kube"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/chord"
	"github.com/chord-plugin/chord-plugin/httpapi"
	"github.com/chord-plugin/chord-plugin/internal/backup"
	"github.com/chord-plugin/chord-plugin/internal/base/openfiles"
	"github.com/chord-plugin/chord-plugin/internal/problem"
)

// Node is a running node and its optional HTTP API. It is the plugin.Stopper and ringadmin.Admin that a host
// receives.
type Node struct {
	*chord.Instance
	log         hclog.Logger
	logWriter   *LogWriter // nil in embedded mode
	leaveOnStop leaveMode
	handsOver   bool // see Config.handsOver
	// hosted is set if the node runs for a host, as a plugin or embedded.
	hosted bool
	api    *apiServers
	conns  connShares
	// httpAddr and scheme describe the listener of http_addr.
	httpAddr, scheme string
	// name is the member's name, once it has started.
	name string
	// certificates are the TLS certificates in use.
	certificates []*certificate
	audit        *audit
	audits       bool // the API reports changes to audit
	// served receives the error with which the HTTP server stopped, once.
	served  chan error
	serving sync.WaitGroup

	departure *departure
	// unrecorded makes Close try again to record the departure, once it has freed the disk.
	unrecorded atomic.Bool
	// pod and restart are nil without the setting statefulset.
	pod     *kube.Pod
	restart chan error

	// ctx is canceled by Close.
	ctx    context.Context
	cancel context.CancelFunc

	mu sync.Mutex
	// leaving is set once a goroutine is waiting for a leave whose caller has given up.
	leaving bool
	// values holds the current settings, as the user wrote them.
	values map[string]string
	// environmentVersion is the result of that method at the start.
	environmentVersion string

	metrics *Metrics
	// metricsAddr is the listen address of the metrics port, or nil until that is open.
	metricsAddr atomic.Pointer[string]
	// started is set when Open returns. Until then, the metrics port must not use the Instance.
	started atomic.Bool
	// problems holds what reloads and the background tasks have found.
	problems problem.Set
	// schedule and backupTarget are nil without snapshot_dir.
	schedule     atomic.Pointer[backup.Schedule]
	backupTarget atomic.Pointer[backupTarget]
	backups      backup.Registry
	replacement  *replacement
	// hostReporter is nil without postgres_socket. hostClusters is the result of the last lookup, or nil if it found none.
	hostReporter atomic.Pointer[HostReporter]
	hostClusters atomic.Pointer[[]ringadmin.HostCluster]
	// hostsKnown is set if the last lookup has succeeded.
	hostsKnown atomic.Bool
	// hostPrefixes has the prefix of postgres_socket, if there is one.
	hostPrefixes []string
}

// openNode starts the node and its HTTP API; see Open.
func openNode(c *Config, logger hclog.Logger, m *Metrics, version string) (_ *Node, err error) {
	n := &Node{log: logger, hosted: c.place != Standalone, api: &apiServers{}, scheme: "http", leaveOnStop: c.leaveOnStop, handsOver: c.handsOver(), served: make(chan error, 1), values: maps.Clone(c.values), audit: &audit{log: logger}}
	c.logOverrides(logger)
	c.logKeptSpace(logger)
	n.pod = c.discoverPod(logger)
	n.departure = c.departure()
	if err := n.departure.admit(); err != nil {
		return nil, err
	}
	n.logWriter, n.metrics, n.environmentVersion = c.LogWriter, m, c.environmentVersion()
	n.ctx, n.cancel = context.WithCancel(context.Background())
	n.replacement = newReplacement(n.ctx)
	n.audit.open(c.auditLog)
	defer func() {
		if err != nil {
			n.cancel()
			n.serving.Wait()
			n.audit.close()
		}
	}()
	if warning := c.memoryWarning(); warning != "" {
		logger.Warn(warning)
	}
	if c.stranded != nil {
		logger.Warn(c.stranded.Error())
	}
	files := openfiles.Limit()
	if n.conns = shareFiles(files, c.place); files < minFiles {
		logger.Warn("the limit on open files is low; raise it with ulimit -n or LimitNOFILE", "limit", files, "recommended", minFiles, "http_connections", n.conns.api)
	}
	if c.postgres.socket != "" {
		n.conns = n.conns.withPostgres()
		n.hostPrefixes = []string{c.postgres.prefix}
	}
	// Listen first: a node that operators cannot reach must not join a ring.
	listener, err := c.listenHTTP()
	if err != nil {
		return nil, err
	}
	n.serveMetrics(c) // It answers liveness probes however long the store takes to open.
	conf := c.node
	conf.GossipAddr, conf.MeshAddr = c.names.listenAddr(conf.GossipAddr), c.names.listenAddr(conf.MeshAddr)
	conf.Seeds = c.names.seeds(conf.Seeds)
	if c.httpSocket != "" {
		n.httpAddr, n.scheme = c.httpSocket, "unix"
	} else if listener != nil {
		n.httpAddr = listener.Addr().String()
		conf.HTTPAddr = c.advertisedHTTP(n.httpAddr)
	}
	conf.Logger, conf.Metrics, conf.Version = logger, m.all, version
	conf.AdmitWrite, conf.AdmitRead = n.admitWrite, n.AdmitRead
	changed := make(chan struct{}, 1)
	conf.MembersChanged = func() {
		select {
		case changed <- struct{}{}:
		default: // a notification is already pending
		}
	}
	if n.Instance, err = chord.Start(conf); err != nil {
		if listener != nil {
			listener.Close() // the first error takes precedence
		}
		return nil, c.explainListen(err)
	}
	self := n.Instance.Health()
	c.node.Name = self.Name // It may come from the data directory.
	if c.certificate != nil && c.node.Role == chord.RoleMember {
		c.certificate.host, _, _ = net.SplitHostPort(self.MeshAddr)
	}
	conf.Name = c.node.Name
	n.name = conf.Name
	scope := backup.Scope{Jobs: n, RingName: conf.RingName, RestoredDisks: conf.RestoredDisks}
	n.backups.Jobs, n.backups.Node = scope, conf.Name
	n.serving.Go(func() { scope.RecordLabel(n.ctx) })
	for _, one := range []*certificate{c.certificate, c.httpCertificate} {
		if one != nil {
			n.certificates = append(n.certificates, one)
			n.serving.Go(func() { one.watch(n.ctx, logger) })
		}
	}
	if err := m.registry.Register(newStateCollector(n)); err != nil {
		if listener != nil {
			listener.Close() // the first error takes precedence
		}
		return nil, errors.Join(fmt.Errorf("metrics: %w", err), n.Close())
	}
	api := httpapi.Config{
		Backend: n, Admin: n, Logger: logger.Named("http"), Metrics: m.handler, NodeName: conf.Name, Hosts: c.hosts(), MaxValueSize: c.httpMaxValueSize, SessionTTLMin: c.sessionTTLMin,
		Datacenter: c.datacenter, DefaultToken: c.defaultToken, InitialToken: c.initialToken,
		RecoveryToken: c.recoveryToken, Guarded: !c.insecure, Observe: m.observeRequest, Recent: m.recent.all,
	}
	n.serving.Go(func() {
		select {
		case <-n.Ready(): // until then it is only discovering existing members
			watchMembers(n.ctx, changed, n.Members, m.recent.recordEvent)
		case <-n.ctx.Done():
		}
	})
	if n.audits = c.auditLog != ""; n.audits {
		api.Audit = n.audit.record
	}
	n.api.config = api
	n.followStatefulSet(c)
	n.serving.Go(n.followHosts)
	n.problems.Put("rotation", c.diagnoseRotation()...)
	n.serving.Go(n.watchProblems)
	n.serving.Go(func() { c.names.watch(n.ctx, func(found ...problem.Problem) { n.problems.Put("DNS", found...) }) })
	if listener != nil {
		n.serveHTTP(c, listener)
	}
	if dir := cmp.Or(conf.DataDir, c.pluginDir); dir != "" {
		n.serveSocket(dir)
	}
	return n, nil
}

var _ httpapi.Host = (*Node)(nil)

var _ httpapi.Recorder = (*Node)(nil)

var _ httpapi.LockLister = (*Node)(nil)

var _ httpapi.Asker = (*Node)(nil)

var (
	_ httpapi.QuorumReporter = (*Node)(nil)
	_ httpapi.HealthReporter = (*Node)(nil)
)

// HTTPAddr returns the listen address of the HTTP API, or "" if the API is disabled.
func (n *Node) HTTPAddr() string { return n.httpAddr }

// Scheme returns the URL scheme of the API: http, https or unix.
func (n *Node) Scheme() string { return n.scheme }

// Served returns a channel that receives the error with which the HTTP server stopped, once. OpenForHost
// consumes it itself.
func (n *Node) Served() <-chan error { return n.served }

// advertisedHTTP returns the address at which other nodes can reach the HTTP API, or "" if that is unknown.
// If the API listens on all interfaces, it uses the host of the gossip or mesh address.
func (c *Config) advertisedHTTP(addr string) string {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return ""
	}
	if ip := net.ParseIP(host); ip == nil || !ip.IsUnspecified() {
		return addr
	}
	for _, other := range []string{c.node.GossipAdvertise, c.node.MeshAdvertise, c.node.GossipAddr, c.node.MeshAddr} {
		host, _, err := net.SplitHostPort(other)
		if ip := net.ParseIP(host); err == nil && (ip == nil || !ip.IsUnspecified()) {
			return net.JoinHostPort(host, port)
		}
	}
	return ""
}

// explainListen adds the responsible setting to a listen error. It matches the error text, because not
// every underlying error exposes the address as a field.
func (c *Config) explainListen(err error) error {
	if explained := c.explainStart(err); explained != nil {
		return explained
	}
	listeners := c.listeners()
	for _, key := range slices.Sorted(maps.Keys(listeners)) {
		named := regexp.MustCompile(`(^|[^0-9.])` + regexp.QuoteMeta(listeners[key]) + `($|[^0-9])`)
		if listeners[key] != "" && named.MatchString(err.Error()) {
			return fmt.Errorf("%s is %s: %w", c.source(key), listeners[key], err)
		}
	}
	return err
}

// Leave leaves the ring; see ringadmin.Admin. If the caller stops waiting, the member continues to leave, and
// Done is still closed once it has left.
func (n *Node) Leave(ctx context.Context) error {
	err := n.leaveForGood(ctx)
	if err == nil || ctx.Err() == nil {
		return err
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.ctx.Err() == nil && !n.leaving {
		n.leaving = true
		n.serving.Go(func() {
			if err := n.leaveForGood(n.ctx); err != nil && n.ctx.Err() == nil {
				n.log.Warn("failed to leave the ring", "because", err)
			}
		})
	}
	return err
}

// leaveForGood leaves the ring, and records the departure.
func (n *Node) leaveForGood(ctx context.Context) error {
	if err := n.Instance.Leave(ctx); err != nil {
		return err
	}
	n.unrecorded.Store(n.departure.record() != nil)
	return nil
}

// Close stops the HTTP API and then the node.
func (n *Node) Close() error {
	n.mu.Lock()
	n.cancel()
	n.mu.Unlock()
	err := n.api.close()
	n.serving.Wait() // The socket must be gone before the node releases the directory's lock.
	err = errors.Join(err, n.Instance.Close())
	n.audit.close()
	if n.unrecorded.Load() {
		if err := n.departure.record(); err != nil {
			n.log.Warn("failed to record the leave; the agent will join again if it is restarted", "error", err)
		}
	}
	return err
}
