package agent

import (
	"bytes"
	"cmp"
	"crypto/tls"
	"encoding/json"
	"errors"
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

// listenMetrics opens the metrics port. It returns nil if metrics_addr is not set.
func (c *Config) listenMetrics() (net.Listener, error) {
	if c.metricsAddr == "" {
		return nil, nil
	}
	l, err := net.Listen("tcp", c.metricsAddr)
	if err != nil {
		return nil, c.explainListen(err)
	}
	return l, nil
}

// serveMetrics serves metrics and health on l until the node is closed, with TLS if cert is not nil. The port
// shares no routes with the HTTP API, so no path or token leads from it to a key.
func (n *Node) serveMetrics(l net.Listener, cert *certificate) {
	routes := http.NewServeMux()
	routes.Handle("GET /metrics", limitScrapes(n.metrics.handler))
	routes.HandleFunc("GET /health", n.serveHealth)
	routes.HandleFunc("GET /", func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, "this port (metrics_addr) serves only /metrics and /health; the HTTP API is at http_addr", http.StatusNotFound)
	})
	server := &http.Server{
		Handler: routes, ReadTimeout: scrapeTimeout, WriteTimeout: scrapeTimeout, IdleTimeout: scrapeIdleExpiry, MaxHeaderBytes: maxScrapeHeader,
		ErrorLog: n.log.Named("metrics").StandardLogger(&hclog.StandardLoggerOptions{ForceLevel: hclog.Debug}),
	}
	n.metricsAddr = l.Addr().String()
	l = connlimit.Apply(server, l, connlimit.Limits{Open: n.conns.metrics, Conns: maxScrapeConns, Bytes: maxScrapeBytes})
	if cert != nil {
		l = tls.NewListener(l, cert.https(server))
	}
	n.log.Info("serving /metrics and /health", "addr", n.metricsAddr, "tls", cert != nil)
	n.serving.Go(func() {
		if err := server.Serve(l); !errors.Is(err, http.ErrServerClosed) {
			n.log.Error("the metrics port stopped; the node continues without it", "addr", n.metricsAddr, "error", err)
		}
	})
	n.serving.Go(func() {
		<-n.ctx.Done()
		server.Close() // an aborted scrape loses nothing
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
