package agent

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"net"
	"net/http"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/chord-plugin/chord-plugin/internal/base/connlimit"
)

// Limits of the metrics port, whose callers are not authenticated.
const (
	maxScrapes       = 8
	maxScrapeConns   = 256
	maxScrapeHeader  = 16 << 10
	maxScrapeBytes   = 4 << 20 // of all requests together
	scrapeTimeout    = 30 * time.Second
	scrapeIdleExpiry = 5 * time.Minute
)

// portHealth is the response of /health. It has the fields that the HTTP API's /v1/health shows to a caller
// without a token. Problems are left out, because they can name locks.
type portHealth struct {
	State       string `json:"state"`
	Reason      string `json:"reason,omitempty"`
	Quorum      bool   `json:"quorum"`
	MayFail     *int   `json:"may_fail,omitempty"`
	ZoneMayFail *bool  `json:"zone_may_fail,omitempty"`
}

// serveMetrics opens the metrics port, if metrics_addr is set.
func (n *Node) serveMetrics(c *Config) {
	if c.metricsAddr == "" {
		return
	}
	n.keepListening(optionalListener{
		what:   "the metrics port",
		remedy: "Free the address, or correct " + c.source("metrics_addr"),
		listen: func() (net.Listener, error) {
			addr, err := expandAddress(c.metricsAddr)
			if err != nil {
				return nil, err
			}
			ctx, cancel := context.WithTimeout(n.ctx, resolveTimeout)
			defer cancel()
			l, err := new(net.ListenConfig).Listen(ctx, "tcp", c.names.listenAddr(addr))
			if err == nil {
				n.metricsAddr.Store(new(l.Addr().String()))
			}
			return l, err
		},
		serve: func(l net.Listener) error { return n.serveMetricsOn(l, c.httpCertificate) },
	})
}

// serveMetricsOn serves metrics and health on l until that is closed, with TLS if cert is not nil. The port
// shares no routes with the HTTP API, so no path or token leads from it to a key.
func (n *Node) serveMetricsOn(l net.Listener, cert *certificate) error {
	routes := http.NewServeMux()
	routes.Handle("GET /metrics", limitScrapes(n.metrics.handler))
	routes.HandleFunc("GET /health", n.serveHealth)
	routes.HandleFunc("GET /", func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, "this port (metrics_addr) serves only /metrics and /health; the HTTP API is at http_addr", http.StatusNotFound)
	})
	server := &http.Server{
		Handler:     n.guardMetrics(routes, cert != nil && cert.ca.path != ""),
		ReadTimeout: scrapeTimeout, WriteTimeout: scrapeTimeout, IdleTimeout: scrapeIdleExpiry, MaxHeaderBytes: maxScrapeHeader,
		ErrorLog: n.log.Named("metrics").StandardLogger(&hclog.StandardLoggerOptions{ForceLevel: hclog.Debug}),
	}
	defer server.Close() // an aborted scrape loses nothing
	n.log.Info("serving /metrics and /health", "addr", l.Addr().String(), "tls", cert != nil)
	l = connlimit.Apply(server, l, connlimit.Limits{Open: n.conns.metrics, Conns: maxScrapeConns, Bytes: maxScrapeBytes})
	if cert != nil {
		l = tls.NewListener(l, cert.https(server, tls.VerifyClientCertIfGiven))
	}
	return server.Serve(l)
}

// guardMetrics answers liveness probes, and passes other requests to routes if they may be served.
//
// The probe is a parameter of /metrics. It needs no client certificate, because a kubelet has none.
func (n *Node) guardMetrics(routes http.Handler, needsCertificate bool) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch started := n.started.Load(); {
		case r.URL.Path == "/metrics" && r.URL.Query().Has("alive"):
			if started {
				n.Ping()
			}
		case needsCertificate && len(r.TLS.VerifiedChains) == 0:
			w.Header().Set("Connection", "close")
			http.Error(w, "a client certificate is required, because http_tls_ca is set", http.StatusForbidden)
		case !started:
			http.Error(w, "the node is starting; try again", http.StatusServiceUnavailable)
		default:
			routes.ServeHTTP(w, r)
		}
	})
}

// limitScrapes rejects requests while maxScrapes are being rendered. A caller that stalls holds no slot.
func limitScrapes(next http.Handler) http.Handler {
	slots := make(chan struct{}, maxScrapes)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		select {
		case slots <- struct{}{}:
			scrape := &bufferedResponse{ResponseWriter: w}
			func() {
				defer func() { <-slots }()
				next.ServeHTTP(scrape, r)
			}()
			connlimit.Send(w, r, scrape.body.Bytes())
		default:
			http.Error(w, "too many scrapes are in progress; try again", http.StatusServiceUnavailable)
		}
	})
}

// bufferedResponse holds back the body of a response.
type bufferedResponse struct {
	http.ResponseWriter
	body bytes.Buffer
}

func (b *bufferedResponse) Write(p []byte) (int, error) { return b.body.Write(p) }

func (n *Node) serveHealth(w http.ResponseWriter, r *http.Request) {
	s := n.Health()
	health := portHealth{s.State, cmp.Or(s.Reason, s.NotReady), s.Quorum, s.MayFail, s.ZoneMayFail}
	w.Header().Set("Content-Type", "application/json")
	if s.State != "serving" || !s.Ready() && !r.URL.Query().Has("live") {
		w.WriteHeader(http.StatusServiceUnavailable)
	}
	_ = json.NewEncoder(w).Encode(health) // fails only if the caller has gone
}
