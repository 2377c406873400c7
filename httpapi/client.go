package httpapi

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/wire"
	"github.com/chord-plugin/chord-plugin/internal/admission"
	"github.com/chord-plugin/chord-plugin/internal/base/unixsock"
	"github.com/chord-plugin/chord-plugin/internal/locking"
)

// DefaultAddr is the address on which an agent listens by default.
const DefaultAddr = "127.0.0.1:8500"

const (
	// maxConns limits a client's connections to its agent. Further calls wait for a connection until their
	// context ends. Calls for single keys are limited to fewer, which leaves some for other calls.
	maxConns = admission.MaxConcurrent + 32
	// maxWatching limits the connections for long-running calls such as Watch.
	maxWatching = 4096
	// The client keeps up to maxIdleConns idle connections. It closes them sooner than the server does, so
	// that a call does not start on a connection that is being closed.
	maxIdleConns   = admission.MaxConcurrent
	clientIdleTime = IdleTimeout * 3 / 4
	dialTimeout    = 10 * time.Second
	// limitsTimeout is how long Limits waits for the agent.
	limitsTimeout = 5 * time.Second
)

// ClientConfig configures a Client.
type ClientConfig struct {
	// Addr is the agent's address: host:port, an http or https URL, or unix:// followed by the path of a
	// socket. The default is DefaultAddr.
	Addr string
	// From names the source of Addr, such as a flag or an environment variable, for use in errors.
	From string
	// Token is the ACL token's secret, which is sent with each request. It may be empty.
	Token string
	// TLS sets the trusted CAs and the client certificate for https. Nil means Go's defaults. It is ignored
	// if Transport is set.
	TLS *tls.Config
	// Transport sends the requests. If it is nil, the client creates its own, which uses the proxy from the
	// environment except for loopback addresses. Close closes the transport's idle connections.
	// It cannot be combined with a unix socket.
	Transport http.RoundTripper
	// StartWait is how long the first call waits for an agent that does not listen yet. It is ignored if
	// Transport is set.
	StartWait time.Duration
}

// Client implements backend.Backend, ringadmin.Admin and the optional backend interfaces over an agent's HTTP
// API. It is meant for the CLI and for programs that do not load the plugin.
//
// Locks are implemented in the client, on top of the agent's sessions, transactions and watches. The
// embedded Keeper renews the sessions that Lock creates, and detects lost locks.
//
// If the agent cannot be reached, a call fails with NotReady and has had no effect. If the connection
// breaks after a write may have been sent, the write fails with UnknownOutcome. A call's deadline is passed
// to the agent, shortened by a tenth but by at most 100 ms, so that the agent's own error arrives in time.
type Client struct {
	*locking.Keeper

	base        *url.URL // for a unix socket, Host is its path
	from        string
	secret      string // the ACL token, sent with each request
	http        *http.Client
	longRunning *http.Client // for long-running calls
	maxResponse int64
	gate        admission.Gate
	waits       admission.Waits
	hidden      atomic.Uint32 // holds a Hidden
	ringLimit   atomic.Bool   // see valuelimit.Lift

	// ctx is canceled by Close.
	ctx    context.Context
	cancel context.CancelFunc

	mu     sync.Mutex
	closed bool
	calls  sync.WaitGroup
	limits *wire.Limits
}

var (
	_ backend.Store   = (*Client)(nil)
	_ ringadmin.Admin = (*Client)(nil)
)

// NewClient returns a client. It does not connect until the first call. A malformed address is an Invalid
// error.
func NewClient(cfg ClientConfig) (*Client, error) {
	base, err := parseAddr(cfg.Addr, cfg.From)
	if err != nil {
		return nil, err
	}
	socket, proxy := "", http.ProxyFromEnvironment
	if base.Scheme == unixScheme {
		if cfg.Transport != nil {
			return nil, backend.Errorf(backend.Invalid, "", "a custom Transport cannot be combined with the unix socket %s", base.Host)
		}
		socket, proxy = base.Host, nil
	}
	transport, waiting := cfg.Transport, cfg.Transport
	if transport == nil {
		own := &http.Transport{
			Proxy:                  proxy,
			DialContext:            newDialer(socket, cfg.StartWait).dial,
			TLSHandshakeTimeout:    dialTimeout,
			MaxConnsPerHost:        maxConns,
			MaxIdleConnsPerHost:    maxIdleConns,
			IdleConnTimeout:        clientIdleTime,
			ExpectContinueTimeout:  time.Second,
			MaxResponseHeaderBytes: MaxHeaderBytes,
			DisableCompression:     true,
			TLSClientConfig:        cfg.TLS,
		}
		others := own.Clone()
		others.MaxConnsPerHost = maxWatching
		transport, waiting = own, others
	}
	client := func(t http.RoundTripper) *http.Client {
		return &http.Client{Transport: t, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	}
	c := &Client{base: base, from: cfg.From, secret: cfg.Token, maxResponse: maxResponse, http: client(transport), longRunning: client(waiting)}
	c.ctx, c.cancel = context.WithCancel(context.Background())
	c.Keeper = locking.New(sessionClient{c}, nil)
	return c, nil
}

// parseAddr converts an address to a URL.
func parseAddr(addr, from string) (*url.URL, error) {
	if addr == "" {
		addr = DefaultAddr
	}
	if path, ok := strings.CutPrefix(addr, unixsock.Scheme); ok && path != "" {
		return &url.URL{Scheme: unixScheme, Host: path}, nil
	}
	if strings.Contains(addr, "@") { // Do not quote it: url.Parse misreads a password with a slash, and prints it.
		return nil, backend.Errorf(backend.Invalid, "", "%s has a user name or password; remove that from "+addrSettings+
			", and use an ACL token instead", addressFrom("the agent's address", from))
	}
	full := addr
	if !strings.Contains(addr, "://") {
		full = "http://" + addr
	}
	u, err := url.Parse(full)
	if err != nil {
		return nil, backend.Errorf(backend.Invalid, "", "the agent's address %s is invalid; set another with "+addrSettings+": %w", addressFrom(strconv.Quote(addr), from), err)
	}
	if (u.Scheme != "http" && u.Scheme != "https") || u.Hostname() == "" || strings.Trim(u.Path, "/") != "" || u.RawQuery != "" || u.Fragment != "" {
		return nil, backend.Errorf(backend.Invalid, "", "the agent's address is %s; give host:port, http://host:port, https://host:port or unix:///path with "+addrSettings, addressFrom(strconv.Quote(addr), from))
	}
	return &url.URL{Scheme: u.Scheme, Host: u.Host}, nil
}

// unixScheme is the URL scheme of a unix socket.
const unixScheme = "unix"

// addrSettings names the settings that select another agent.
const addrSettings = "-http-addr or CHORD_ADDR"

// addressFrom formats an address together with its source.
func addressFrom(addr, from string) string {
	if from == "" {
		return addr
	}
	return addr + " (" + from + ")"
}

// describeAddr returns the agent's address for use in errors.
func (c *Client) describeAddr() string { return addressFrom(c.base.Host, c.from) }

// Addr returns the agent's address as a URL.
func (c *Client) Addr() string {
	if c.base.Scheme == unixScheme {
		return unixsock.Scheme + c.base.Host
	}
	return c.base.String()
}

// Limits returns the agent's limits. It caches them until the agent rejects something as too large, or the
// client opens a new connection. While the agent cannot be reached, Limits returns the API's defaults.
func (c *Client) Limits() backend.Limits {
	if limits := c.fetchLimits(); limits != nil {
		return backend.Limits{MaxKeySize: limits.MaxKeySize, MaxValueSize: limits.MaxValueSize}
	}
	fallback := backend.DefaultLimits()
	fallback.MaxValueSize = DefaultMaxValueSize
	return fallback
}

// lockable is the set of capabilities that locks are built on.
const lockable = backend.CanTransact | backend.CanWatch | backend.CanKeepSessions

// Capabilities implements backend.Describer. It returns the capabilities that the agent offers over HTTP,
// or none while the agent cannot be reached.
func (c *Client) Capabilities() backend.Capability {
	limits := c.fetchLimits()
	switch {
	case limits == nil:
		return 0
	case limits.Capabilities.Has(lockable):
		return limits.Capabilities | backend.CanLock
	}
	return limits.Capabilities
}

// fetchLimits returns the cached limits, or requests them from the agent. It returns nil if that fails.
func (c *Client) fetchLimits() *wire.Limits {
	c.mu.Lock()
	known := c.limits
	c.mu.Unlock()
	if known != nil {
		return known
	}
	ctx, cancel := context.WithTimeout(c.ctx, limitsTimeout)
	defer cancel()
	got, err := c.do(ctx, call{method: http.MethodGet, path: "/v1/chord/limits", query: c.limitQuery()})
	if err != nil {
		return nil
	}
	var limits wire.Limits
	if json.Unmarshal(got.body, &limits) != nil || limits.MaxKeySize <= 0 || limits.MaxValueSize <= 0 {
		return nil
	}
	c.mu.Lock()
	c.limits = &limits
	c.mu.Unlock()
	return &limits
}

func (c *Client) forgetLimits() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.limits = nil
}

// Close closes the client. Pending and later calls fail with Closed, and the client's locks are lost. Close
// returns once all calls have returned. The agent and its data are unaffected, and sessions remain until
// they expire.
func (c *Client) Close() error {
	c.mu.Lock()
	c.closed = true
	c.mu.Unlock()
	c.cancel()
	c.Keeper.Close()
	c.calls.Wait()
	c.http.CloseIdleConnections()
	c.longRunning.CloseIdleConnections()
	return nil
}

// begin registers a call. It returns false if the client is closed.
func (c *Client) begin() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.closed {
		c.calls.Add(1)
	}
	return !c.closed
}
