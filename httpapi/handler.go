package httpapi

import (
	"net/http"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/server"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/wire"
)

// The defaults of [Config].
const (
	DefaultMaxValueSize   = server.DefaultMaxValueSize   // 512 KiB
	DefaultMaxConcurrent  = server.DefaultMaxConcurrent  // 1,024
	DefaultRequestTimeout = server.DefaultRequestTimeout // 30 s
	DefaultMaxTimeout     = server.DefaultMaxTimeout     // 10 minutes
)

// The limits that [NewServer] sets on connections.
const (
	// ReadHeaderTimeout is how long a client may take to send a request's header: 10 s.
	ReadHeaderTimeout = server.ReadHeaderTimeout
	// IdleTimeout is how long a connection may wait for its next request: 2 minutes.
	IdleTimeout = server.IdleTimeout
	// MaxHeaderBytes is the size limit of a request's header, including the key: 64 KiB. A larger header
	// gets status 431.
	MaxHeaderBytes = server.MaxHeaderBytes
)

// Kinds lists the kinds of requests that Config.Observe is told about: "read", "write", "wait" for
// requests that may block until something changes, and "other" for those that do not concern keys,
// sessions or services.
var Kinds = server.Kinds

// Config says what a Handler serves.
type Config struct {
	// Backend stores the keys. It is required, and the caller remains responsible for closing it.
	Backend backend.Backend
	// Admin provides the members, the ring and the status. It is required.
	Admin ringadmin.Admin
	// Logger receives one line per request at debug level. If it is nil, nothing is logged.
	Logger hclog.Logger
	// Metrics serves /v1/agent/metrics in the Prometheus format. If it is nil, the route returns 404.
	Metrics http.Handler
	// NodeName is the name in /v1/agent/self. It defaults to the name in Admin's status.
	NodeName string
	// Datacenter is the name under which Consul's clients see the ring. It must be the same on all nodes.
	// The default is "dc1".
	Datacenter string
	// DefaultToken, if set, is the secret of the token that applies to requests without one, in place of
	// the anonymous token.
	DefaultToken string
	// RecoveryToken, if set, is a secret that has all permissions on this node, even while the ring has no
	// quorum.
	RecoveryToken string
	// InitialToken, if set, is a UUID that becomes the secret of the first token if ACLs are not enabled yet.
	// Requests wait until they are. Like all tokens, it needs a Backend that is a Recorder.
	InitialToken string
	// Guarded restricts the API to callers on this machine until the ring has ACL tokens.
	Guarded bool
	// Audit, if set, is called for each change that a caller makes or attempts through the API. It must be
	// safe for concurrent use.
	Audit func(Change)
	// Observe, if set, is called after each request with its kind (one of Kinds), status and latency. The
	// status is 499 if the client disconnected from a blocking query, or from any request within a second.
	Observe func(kind string, status int, took time.Duration)
	// Recent returns the response of /v1/agent/recent. If it is nil, the route returns 404.
	Recent func() *Recent
	// Hosts lists the names, without ports, that are allowed in the Host header. IP addresses, localhost
	// and names that end in .localhost are always allowed, and any other name gets 403. If Hosts is empty,
	// every name is allowed.
	Hosts []string
	// MaxValueSize is the size limit of a value in a PUT, in bytes. The backend's limit applies if it is
	// lower. The default is 512 KiB, as in Consul.
	MaxValueSize int
	// SessionTTLMin is the shortest session TTL that Consul's clients may request. The default is 10 s, as
	// in Consul.
	SessionTTLMin time.Duration
	// MaxConcurrent is the number of data requests that may run at once; further ones get 503. Their large
	// bodies share 64 MiB, and their large responses 128 MiB. The default is 1,024.
	MaxConcurrent int
	// RequestTimeout is the timeout of a request that does not specify one, except for a request to leave,
	// which gets MaxTimeout. It is also the time within which every request's body must arrive. The default
	// is 30 s.
	RequestTimeout time.Duration
	// MaxTimeout caps the timeout that a request may specify in X-Chord-Timeout. The default is 10 minutes.
	MaxTimeout time.Duration
}

// Change is an entry of the audit log: a change that a caller made, or tried to make, through the API.
type Change struct {
	Time time.Time `json:"time"`
	// Token is the accessor of the caller's token, and TokenName its description, as they were
	// when the request arrived. Both are empty for an unknown token and in a ring without tokens.
	Token     string `json:"token,omitempty"`
	TokenName string `json:"token_name,omitempty"`
	From      string `json:"from"`
	// What names the operation: "put", "delete", "PUT /v1/agent/leave".
	What string `json:"what"`
	Key  string `json:"key,omitempty"`
	// Object identifies the token, policy, role, session, service, check or members that were changed.
	Object string `json:"object,omitempty"`
	// Error says why nothing was changed, or why the outcome is unknown.
	Error string `json:"error,omitempty"`
	// Name is the name of the policy, role or session that Object identifies, or the token's description.
	Name string `json:"name,omitempty"`
	// Options lists what else decides the effect, separated by spaces: "force dry-run", "cas=7".
	Options string `json:"options,omitempty"`
}

// Handler serves the HTTP API of one node. In the background it rolls back idle transactions and renews
// the sessions that are bound to this node, so the caller must close it.
type Handler struct{ server *server.Handler }

// New returns a handler for cfg. It panics if cfg.Backend or cfg.Admin is nil.
func New(cfg Config) *Handler { return &Handler{server.New(serverConfig(cfg))} }

func serverConfig(cfg Config) server.Config {
	c := server.Config{
		Backend:        cfg.Backend,
		Admin:          cfg.Admin,
		Logger:         cfg.Logger,
		Metrics:        cfg.Metrics,
		NodeName:       cfg.NodeName,
		Datacenter:     cfg.Datacenter,
		DefaultToken:   cfg.DefaultToken,
		RecoveryToken:  cfg.RecoveryToken,
		InitialToken:   cfg.InitialToken,
		Guarded:        cfg.Guarded,
		Observe:        cfg.Observe,
		Hosts:          cfg.Hosts,
		MaxValueSize:   cfg.MaxValueSize,
		SessionTTLMin:  cfg.SessionTTLMin,
		MaxConcurrent:  cfg.MaxConcurrent,
		RequestTimeout: cfg.RequestTimeout,
		MaxTimeout:     cfg.MaxTimeout,
	}
	if cfg.Audit != nil {
		c.Audit = func(change wire.Change) { cfg.Audit(Change(change)) }
	}
	if cfg.Recent != nil {
		c.Recent = func() any { return cfg.Recent() }
	}
	return c
}

// ServeHTTP implements [http.Handler].
func (h *Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) { h.server.ServeHTTP(w, r) }

// Stats counts requests since the start.
type Stats struct {
	// Requests counts all requests, and Refused those that were rejected because no slot was free.
	Requests, Refused uint64
	// InFlight is the number of data requests that are running, and Limit is its maximum.
	InFlight, Limit int
	// Waiting is the number of blocking queries and watches in progress.
	Waiting int
	// Transactions is the number of open interactive transactions.
	Transactions int
	// Snapshot is the time of the last full snapshot, or zero if none was taken.
	Snapshot time.Time
}

// Stats returns the current counters.
func (h *Handler) Stats() Stats { return Stats(h.server.Stats()) }

// Close rolls back open interactive transactions, rejects new ones, and stops the background work. Shut
// the HTTP server down first. Close does not close the backend.
func (h *Handler) Close() error { return h.server.Close() }

// NewServer returns a server for h with limits that keep slow or greedy clients from tying it up. The
// handler itself bounds bodies and responses, because it knows each request's deadline. The caller
// listens, serves and shuts down. A server of its own should copy the HTTP2 settings, without which an upload that
// waits its turn stalls the others on its connection.
//
// Shutdown first answers blocking queries with the current state, and fails watches. The backend must
// therefore stay open until Shutdown returns.
func NewServer(h *Handler) *http.Server {
	s := server.NewServer(h.server)
	s.Handler = h
	return s
}
