package server

import (
	"context"
	"crypto/subtle"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/acl"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/wire"
	"github.com/chord-plugin/chord-plugin/internal/base/phrase"
)

// Recorder mirrors httpapi.Recorder, which documents the methods.
type Recorder interface {
	Record(ctx context.Context, name string, stale bool) (*backend.Entry, error)
	Records(ctx context.Context, prefix string) (*backend.ListResult, error)
	ChangeRecords(ctx context.Context, ops []backend.TxnOp) error
}

// A caller is the sender of one request, together with the gate's state for that request.
type caller struct {
	h      *Handler
	start  time.Time
	secret string
	from   string
	// defaulted reports that the request has no token, so that secret is the agent's default token.
	defaulted bool
	// local reports that the request comes from this machine.
	local bool

	// endpoint is nil if no route matches the request. name is the variable end of its path.
	endpoint *endpoint
	name     string
	query    url.Values

	// admitted holds the rights that the token had when they were first looked up.
	admitted atomic.Pointer[acl.Rights]
	// fixed is set if the caller is not a request, but reads on behalf of several with the same rights.
	fixed bool
	// blind reports that the caller may see nothing of what the request lists. The handler then responds
	// without querying the ring.
	blind bool
	// filtered reports that the caller may not see everything that the request lists.
	filtered atomic.Bool
	// endsWithFailingOp reports that the handler has appended failingOp to a transaction.
	endsWithFailingOp bool

	// body and response are the request's shares of the budgets; see budget.go. lacks is the size of a
	// response that did not fit. unused releases a share for which no response has begun in time.
	body, response share
	lacks          int64
	unused         *time.Timer
	// received is the body, once it has arrived. A handler that runs again gets it from here.
	received []byte

	audit auditDetails
}

type callerKey struct{}

func callerOf(ctx context.Context) *caller {
	c, _ := ctx.Value(callerKey{}).(*caller)
	return c
}

// withRights returns a context for reading with the given rights outside a request.
func (h *Handler) withRights(ctx context.Context, r *acl.Rights) context.Context {
	c := &caller{h: h, fixed: true}
	c.admitted.Store(r)
	return context.WithValue(ctx, callerKey{}, c)
}

// identify returns the caller of r. It does not look the token up.
func (h *Handler) identify(r *http.Request) *caller {
	c := &caller{h: h, start: time.Now(), from: r.RemoteAddr}
	if r.URL.RawQuery != "" {
		c.query = r.URL.Query() // wire.ParseQuery rejects a malformed query later.
	}
	c.secret = tokenOf(r, c.query)
	host, _, err := net.SplitHostPort(r.RemoteAddr)
	if ip, bad := netip.ParseAddr(host); err == nil && bad == nil {
		c.local = ip.IsLoopback() || isOwnAddr(r, ip)
	}
	c.identifySocket(r)
	if c.secret == "" && h.cfg.DefaultToken != "" {
		c.secret, c.defaulted = h.cfg.DefaultToken, true
	}
	return c
}

// isOwnAddr reports whether a request was sent to the address that it came from, which only this machine
// can do.
func isOwnAddr(r *http.Request, from netip.Addr) bool {
	called, ok := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr)
	return ok && called.AddrPort().Addr().Unmap() == from.Unmap()
}

// tokenOf returns the token of a request from the three places that Consul's clients use.
func tokenOf(r *http.Request, query url.Values) string {
	if token := query.Get("token"); token != "" {
		return token
	}
	if token := r.Header.Get(wire.HeaderToken); token != "" {
		return token
	}
	if scheme, token, ok := strings.Cut(r.Header.Get("Authorization"), " "); ok && strings.EqualFold(scheme, "Bearer") {
		return strings.TrimSpace(token)
	}
	return ""
}

// setACLHeaders sets the headers that clients expect from a ring with ACLs. As in Consul, only a caller
// with a token learns that a response was filtered.
func (c *caller) setACLHeaders(header http.Header) {
	if c.h.resolver == nil || !c.h.resolver.Enabled() || c.secret == acl.OwnerSecret {
		return
	}
	if !c.defaulted { // A client without a token would conclude that the response may be filtered.
		header.Set("X-Consul-Default-ACL-Policy", "deny")
	}
	if r := c.admitted.Load(); c.filtered.Load() && r != nil && r.Accessor != acl.AnonymousToken {
		header.Set("X-Consul-Results-Filtered-By-ACLs", "true")
	}
}

// rights returns the caller's current rights.
func (c *caller) rights(ctx context.Context) (*acl.Rights, error) {
	if c == nil {
		return nil, backend.Errorf(backend.Internal, "", "the request has no caller")
	}
	if c.fixed {
		return c.admitted.Load(), nil
	}
	r, err := c.resolve(ctx)
	if err != nil {
		return nil, err
	}
	// With InitialToken, only a node without a ring has no tokens. That token's holder may see why it is waiting.
	if r == acl.Unrestricted && c.h.resolver != nil && c.h.cfg.Guarded && !c.local && !c.presents(c.h.cfg.InitialToken) {
		if c.h.cfg.InitialToken != "" {
			return nil, backend.Errorf(backend.Unauthorized, "", phrase.PermissionDenied+": this agent has not joined a ring yet, so it "+
				"knows only initial_management_token; present that, or run chord-plugin status on the agent's machine")
		}
		return nil, backend.Errorf(backend.Unauthorized, "", phrase.PermissionDenied+": the ring has no tokens yet, so this agent "+phrase.LocalOnly+"; "+
			"run chord-plugin token bootstrap there, or set insecure = true if nobody else can reach the network")
	}
	c.admitted.CompareAndSwap(nil, r)
	return r, nil
}

// resolve returns the rights of the caller's token.
func (c *caller) resolve(ctx context.Context) (*acl.Rights, error) {
	if c.h.resolver == nil {
		return acl.Unrestricted, nil
	}
	if c.isStatusBeforeRing(ctx) && !c.hasRecoveryToken() {
		return acl.Unrestricted, nil
	}
	if c.h.cfg.Guarded && !c.local && c.secret != "" && !c.hasRecoveryToken() && !c.h.resolver.Enabled() {
		c.h.resolver.CatchUp(ctx) // The caller is about to be denied, but may have the ring's first token.
	}
	heard := c.h.resolver.HasHeardQuorum()
	r, err := c.h.resolver.Resolve(ctx, c.secret)
	if r == acl.Unrestricted && !heard && c.endpoint.lane.reachesKeys() {
		if !c.h.resolver.HasHeardQuorum() {
			return nil, errACLsUnknown
		}
		r, err = c.h.resolver.Resolve(ctx, c.secret) // The first result may be from before the quorum's answer.
	}
	if err == acl.ErrUnknownToken && c.defaulted {
		err = errUnknownDefaultToken
	}
	return r, err
}

// errACLsUnknown spares the routes with which an operator examines and repairs the ring.
var errACLsUnknown = backend.Errorf(backend.NoQuorum, "", "this agent has reached no quorum since it started, so it cannot tell whether ACLs protect the keys; "+
	"bring members back, or pass -data-dir on its machine")

var errUnknownDefaultToken = backend.Errorf(backend.Unauthorized, "", phrase.ACLNotFound+": the request has no token, and this agent's default_token does not exist, was deleted or has expired")

// isStatusBeforeRing reports whether the request asks for the state of a node that has not joined a ring
// and has no tokens on its disk. The node's operator needs to see why it is waiting.
func (c *caller) isStatusBeforeRing(ctx context.Context) bool {
	if lane := c.endpoint.lane; lane != statusLane && lane != pageLane || c.h.resolver.Enabled() {
		return false
	}
	status, err := c.h.briefStatus(ctx)
	if err != nil || status.RingID != "" {
		return false
	}
	disk, ok := c.h.unchecked.(interface{ MayHaveRecords(context.Context) bool })
	return !ok || !disk.MayHaveRecords(ctx)
}

func (c *caller) hasRecoveryToken() bool { return c.presents(c.h.cfg.RecoveryToken) }

// presents reports whether the request has a secret from the settings, which may be unset.
func (c *caller) presents(secret string) bool {
	return secret != "" && subtle.ConstantTimeCompare([]byte(c.secret), []byte(secret)) == 1
}

// may returns an error unless the caller has the given access level on a name.
func (c *caller) may(ctx context.Context, need acl.Level, what acl.Resource, name string) error {
	r, err := c.rights(ctx)
	if err != nil {
		return err
	}
	if !r.May(need, what, name) {
		return denied(r, need, what, name)
	}
	return nil
}

// A viewer filters a list of named objects for a caller.
type viewer struct {
	*acl.Rights
	c *caller
}

func (h *Handler) viewer(ctx context.Context) (viewer, error) {
	c := callerOf(ctx)
	r, err := c.rights(ctx)
	return viewer{r, c}, err
}

// Sees reports whether the caller may see a session, node or service, and marks the response as filtered if
// not. It must not be used for keys: the mark would reveal that a hidden key exists.
func (v viewer) Sees(what acl.Resource, name string) bool {
	if v.May(acl.Read, what, name) {
		return true
	}
	v.c.filtered.Store(true)
	return false
}
