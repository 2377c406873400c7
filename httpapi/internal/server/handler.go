package server

import (
	"context"
	"crypto/rand"
	"log"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/acl"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/blocking"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/catalog"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/wire"
	"github.com/chord-plugin/chord-plugin/internal/admission"
	"github.com/chord-plugin/chord-plugin/internal/opentx"
)

// The defaults of Config.
const (
	DefaultMaxValueSize   = 512 << 10
	DefaultMaxConcurrent  = 1024
	DefaultRequestTimeout = 30 * time.Second
	DefaultMaxTimeout     = 10 * time.Minute
)

// The limits that NewServer sets on connections.
const (
	// ReadHeaderTimeout is how long a client may take to send a request's header.
	ReadHeaderTimeout = 10 * time.Second
	// IdleTimeout is how long a connection may wait for its next request.
	IdleTimeout = 2 * time.Minute
	// MaxHeaderBytes is the size limit of a request's header, including the key; a larger header gets 431.
	// Escaping can triple the size of a key of 2,048 bytes.
	MaxHeaderBytes = 64 << 10
	// maxStreams is how many requests an HTTP/2 connection carries at once, and streamWindow is how much of each
	// body may be unread. The connection's window covers them all. Otherwise the bodies that wait for the budget
	// would stop the others on their connection, including those that they wait for. An upload moves one window
	// per round trip, so a smaller one makes a large value time out over a distance.
	maxStreams   = 250
	streamWindow = 1 << 20
)

// Config mirrors httpapi.Config, which documents the fields.
type Config struct {
	Backend        backend.Backend
	Admin          ringadmin.Admin
	Logger         hclog.Logger
	Metrics        http.Handler
	NodeName       string
	Datacenter     string
	DefaultToken   string
	RecoveryToken  string
	InitialToken   string
	Guarded        bool
	Audit          func(wire.Change)
	Observe        func(kind string, status int, took time.Duration)
	Recent         func() any
	Hosts          []string
	MaxValueSize   int
	SessionTTLMin  time.Duration
	MaxConcurrent  int
	RequestTimeout time.Duration
	MaxTimeout     time.Duration
}

// Handler serves the HTTP API of one node. In the background it rolls back idle transactions and renews the
// sessions that are bound to this node; see Close.
type Handler struct {
	cfg Config
	// checked is the backend behind the caller's ACL checks, through which handlers reach the keys.
	// unchecked is the configured backend itself, for sessions, snapshots and other optional interfaces.
	// Code that uses it relies on the route's requirement, or checks the caller's rights itself.
	checked, unchecked backend.Backend
	resolver           *acl.Resolver // nil if the backend cannot store tokens
	log                hclog.Logger
	router, pageRouter *router
	origin             *http.CrossOriginProtection

	// Each of these channels is a pool of slots; see lane.go and listing.go.
	data       chan struct{}
	renewals   chan struct{}
	feed       chan struct{}
	operator   chan struct{}
	waiting    chan struct{}
	blind      chan struct{}
	monitoring chan struct{}
	owner      chan struct{}
	listings   chan struct{}
	snapshots  chan struct{}
	exporting  chan struct{}
	// bodies and responses bound the bytes of all requests together; see budget.go.
	bodies, responses *budget

	capabilities backend.Capability // of the backend
	watcher      backend.Watcher    // nil if the backend cannot watch
	txs          *opentx.Table[string]
	renewer      *catalog.Renewer // nil if the backend has no sessions
	registry     *catalog.Registry

	sessionList *polledState[[]wire.Session]
	catalog     *polledState[catalog.Catalog]

	// ordered is set if the indexes of all keys are totally ordered.
	ordered bool
	// followers serves blocking queries on prefixes. It is nil if the backend has no change feed.
	followers *blocking.Followers
	// listIndexes holds the latest indexes of listings. deletions holds, for keys that were read, the lowest
	// index that their latest or next deletion can have.
	listIndexes blocking.Prefixes
	deletions   blocking.Indexes

	maxItems     int
	maxBytes     int
	newest       newestIndexes
	requests     atomic.Uint64
	refused      atomic.Uint64
	lastSnapshot atomic.Pointer[time.Time]

	// ctx is canceled when the server begins to shut down. From then on, no request may wait for a change.
	ctx    context.Context
	cancel context.CancelFunc
}

// New returns a handler for cfg. It panics if Backend or Admin is nil, which is a programming error.
func New(cfg Config) *Handler {
	if cfg.Backend == nil || cfg.Admin == nil {
		panic("httpapi: New needs a Backend and an Admin")
	}
	if cfg.Logger == nil {
		cfg.Logger = hclog.NewNullLogger()
	}
	if cfg.Datacenter == "" {
		cfg.Datacenter = wire.Datacenter
	}
	if cfg.MaxValueSize <= 0 {
		cfg.MaxValueSize = DefaultMaxValueSize
	}
	if cfg.MaxConcurrent <= 0 {
		cfg.MaxConcurrent = DefaultMaxConcurrent
	}
	if cfg.SessionTTLMin <= 0 {
		cfg.SessionTTLMin = backend.MinTTL
	}
	if cfg.RequestTimeout <= 0 {
		cfg.RequestTimeout = DefaultRequestTimeout
	}
	if cfg.MaxTimeout <= 0 {
		cfg.MaxTimeout = DefaultMaxTimeout
	}
	cfg.RequestTimeout = min(cfg.RequestTimeout, cfg.MaxTimeout)
	h := &Handler{
		cfg:          cfg,
		unchecked:    cfg.Backend,
		log:          cfg.Logger,
		origin:       http.NewCrossOriginProtection(),
		data:         make(chan struct{}, cfg.MaxConcurrent),
		renewals:     make(chan struct{}, maxRenewals),
		feed:         make(chan struct{}, maxChanges),
		operator:     make(chan struct{}, maxOperator),
		waiting:      make(chan struct{}, maxWaiting),
		blind:        make(chan struct{}, maxBlind),
		bodies:       newBudget("uploads", maxBodyBytes),
		responses:    newBudget("responses", maxResponseBytes),
		monitoring:   make(chan struct{}, maxOperator),
		owner:        make(chan struct{}, maxOwner),
		exporting:    make(chan struct{}, admission.ExportViews),
		listings:     make(chan struct{}, maxListings),
		snapshots:    make(chan struct{}, maxSnapshots),
		capabilities: backend.CapabilitiesOf(cfg.Backend),
		maxItems:     maxListItems,
		maxBytes:     maxListBytes,
	}
	h.cfg.Backend = nil // A handler must choose between checked and unchecked.
	h.checked = aclBackend{cfg.Backend, h}
	if records, ok := cfg.Backend.(Recorder); ok {
		h.resolver = acl.New(records, cfg.RecoveryToken, cfg.Datacenter)
		if cfg.InitialToken != "" {
			h.resolver.RequireTokens(cfg.InitialToken)
		}
	}
	if h.capabilities.Has(backend.CanWatch) {
		h.watcher = h.checked.(backend.Watcher)
	}
	if h.capabilities.Has(backend.CanReportChanges) {
		h.followers = blocking.NewFollowers(cfg.Backend.(backend.ChangeFeed), cfg.MaxTimeout)
	}
	if o, ok := cfg.Backend.(backend.Ordered); ok {
		h.ordered = o.Ordered()
	}
	h.txs = opentx.New(opentx.Config[string]{Max: maxOpenTx, Idle: txIdle, Rollback: cfg.RequestTimeout, NewID: rand.Text})
	h.ctx, h.cancel = context.WithCancel(context.Background())
	registry := catalog.RegistryConfig{NodeName: h.nodeName, Datacenter: cfg.Datacenter, Logger: h.log}
	if h.capabilities.Has(backend.CanKeepSessions) {
		h.renewer = catalog.NewRenewer(h.sessions(), func(id string) { h.registry.SessionEnded(id) })
		registry.Sessions, registry.Renewer = h.sessions(), h.renewer
		registry.Host, _ = cfg.Backend.(catalog.Host)
	}
	h.registry = catalog.NewRegistry(registry)
	h.sessionList, h.catalog = newPolledState(h.ctx, h.readSessions), newPolledState(h.ctx, h.readCatalog)
	h.registry.Start()
	h.router, h.pageRouter = newRouter(routeTable(), false), newRouter(routeTable(), true)
	return h
}

// Stats mirrors httpapi.Stats, which documents the fields.
type Stats struct {
	Requests, Refused uint64
	InFlight, Limit   int
	Waiting           int
	Transactions      int
	Snapshot          time.Time
}

// Stats returns the current counters.
func (h *Handler) Stats() Stats {
	s := Stats{Requests: h.requests.Load(), Refused: h.refused.Load(), InFlight: len(h.data), Limit: cap(h.data), Waiting: len(h.waiting), Transactions: h.txs.Len()}
	if at := h.lastSnapshot.Load(); at != nil {
		s.Snapshot = *at
	}
	return s
}

// limits returns the sizes that the API accepts.
func (h *Handler) limits() backend.Limits {
	l := h.checked.Limits()
	l.MaxValueSize = min(l.MaxValueSize, h.cfg.MaxValueSize)
	return l
}

// putLimits returns the sizes that a caller may PUT. An operator must be able to bring back whatever the ring stores,
// but has to ask for that, because every client of a ring without tokens has an operator's rights.
func (h *Handler) putLimits(ctx context.Context) backend.Limits {
	c := callerOf(ctx)
	if c.query.Has(wire.ParamRingLimit) && c.may(ctx, acl.Write, acl.Operator, "") == nil {
		return h.checked.Limits()
	}
	return h.limits()
}

// Close rolls back the open interactive transactions, rejects new ones, and stops the background work. The
// HTTP server must be shut down first. Close does not close the backend.
func (h *Handler) Close() error {
	h.cancel()
	if h.followers != nil {
		h.followers.Close()
	}
	h.txs.Close()
	if h.resolver != nil {
		h.resolver.Close()
	}
	h.registry.Close()
	if h.renewer != nil {
		h.renewer.Close()
	}
	return nil
}

// NewServer returns a server for h with limits on connections; see httpapi.NewServer.
func NewServer(h *Handler) *http.Server {
	s := &http.Server{
		Handler:           h,
		ReadHeaderTimeout: ReadHeaderTimeout,
		// net/http would answer "OPTIONS *" itself, and wait for its body without a deadline.
		DisableGeneralOptionsHandler: true,
		IdleTimeout:                  IdleTimeout,
		MaxHeaderBytes:               MaxHeaderBytes,
		ErrorLog:                     log.New(errorLog{h.log}, "", 0),
	}
	s.HTTP2 = &http.HTTP2Config{
		MaxConcurrentStreams:          maxStreams,
		MaxReceiveBufferPerStream:     streamWindow,
		MaxReceiveBufferPerConnection: maxStreams * streamWindow,
	}
	s.RegisterOnShutdown(h.cancel)
	return s
}
