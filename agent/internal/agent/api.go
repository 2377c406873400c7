package agent

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/chord-plugin/chord-plugin/agent/internal/webui"
	"github.com/chord-plugin/chord-plugin/httpapi"
	"github.com/chord-plugin/chord-plugin/internal/base/connlimit"
)

const (
	// httpGrace is how long a stopping node waits for in-flight requests.
	httpGrace = 2 * time.Second
	// maxWaitingConns bounds the HTTP connections that have no request in progress. maxUnadmittedBytes
	// bounds their unfinished headers, together with the requests that have not been admitted yet.
	maxWaitingConns    = 8192
	maxUnadmittedBytes = 32 << 20
)

// apiServers serves one handler of the HTTP API on all listeners of a node. The handler polls the ring for
// tokens, so it starts with the first server: a plugin whose socket nobody uses does no work for it.
type apiServers struct {
	config httpapi.Config
	// stopping is set while a node that is about to stop still serves.
	stopping atomic.Bool

	mu      sync.Mutex
	handler *httpapi.Handler
	servers []*http.Server
	closed  bool
}

// newServer returns a server, and the listener to serve instead of l. Each server has its own connection
// limits, so that a flood on the network cannot lock an operator out of the socket. It returns nil once the
// API is closed.
func (a *apiServers) newServer(l net.Listener, conns int, ui bool) (*http.Server, net.Listener) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.closed {
		return nil, nil
	}
	if a.handler == nil {
		a.handler = httpapi.New(a.config)
	}
	s := httpapi.NewServer(a.handler)
	if ui {
		s.Handler = webui.New(a.handler)
	}
	s.Handler = a.dismissing(s.Handler)
	a.servers = append(a.servers, s)
	return s, connlimit.Apply(s, l, connlimit.Limits{Open: conns, Conns: maxWaitingConns, Bytes: maxUnadmittedBytes})
}

// dismissing makes each HTTP/1 connection end with its next response while the node is stopping. A client whose request
// crosses the server's close cannot know whether it took effect; HTTP/2 has GOAWAY for that.
//
// SetKeepAlivesEnabled would cause this very race, because it closes a busy client's connection between two requests.
func (a *apiServers) dismissing(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if a.stopping.Load() && r.ProtoMajor == 1 && !leavesTransactionOpen(r) {
			w.Header().Set("Connection", "close")
		}
		next.ServeHTTP(w, r)
	})
}

// leavesTransactionOpen reports whether the caller's next request must reach this node too.
func leavesTransactionOpen(r *http.Request) bool {
	step, interactive := strings.CutPrefix(r.URL.Path, "/v1/chord/tx/")
	return interactive && step != "commit" && step != "rollback"
}

// Stats returns the handler's counters, which are zero until it has started.
func (a *apiServers) Stats() httpapi.Stats {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.handler == nil {
		return httpapi.Stats{}
	}
	return a.handler.Stats()
}

// close stops the servers and the handler.
func (a *apiServers) close() error {
	a.mu.Lock()
	a.closed = true
	handler, servers := a.handler, a.servers
	a.mu.Unlock()
	if handler == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), httpGrace)
	defer cancel()
	var all error
	for _, s := range servers {
		err := s.Shutdown(ctx)
		if errors.Is(err, context.DeadlineExceeded) {
			err = s.Close() // abort the remaining requests
		}
		all = errors.Join(all, err)
	}
	return errors.Join(all, handler.Close())
}

// serveHTTP serves the API on the listener of http_addr.
func (n *Node) serveHTTP(c *Config, l net.Listener) {
	server, l := n.api.newServer(l, n.conns.api, c.ui)
	if c.httpCertificate == nil || c.httpSocket != "" { // With a socket, the certificate is for the metrics port.
		n.serving.Go(func() { n.served <- server.Serve(l) })
		return
	}
	n.scheme, server.TLSConfig = "https", c.httpCertificate.https(server, tls.RequireAndVerifyClientCert)
	n.serving.Go(func() { n.served <- server.ServeTLS(l, "", "") })
}
