//go:build kubernetes

package kubernetes

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stretchr/testify/require"
)

const (
	// serviceLag is how long a pod still gets new connections after it was told to stop.
	serviceLag    = 2 * time.Second
	writeInterval = 100 * time.Millisecond
)

// proxy stands in for kube-proxy. It follows the runner instead of the EndpointSlices, so that a busy control plane
// does not add to its lag.
type proxy struct {
	mu     sync.Mutex
	routes map[string]route // by the pod's address
}

type route struct {
	// until is when the proxy drops the route, or zero while the pod is ready.
	until time.Time
	// released is set if the pod runs the last release.
	released bool
}

func (p *proxy) add(ip string, released bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.routes[ip] = route{released: released}
}

func (p *proxy) withdraw(ip string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if r, ok := p.routes[ip]; ok && r.until.IsZero() {
		r.until = time.Now().Add(serviceLag)
		p.routes[ip] = r
	}
}

// pick returns the address for a new connection, or "". It prefers a withdrawn pod, which is the hard case.
func (p *proxy) pick() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	var ready []string
	for ip, r := range p.routes {
		if r.until.IsZero() {
			ready = append(ready, ip)
		} else if time.Now().Before(r.until) {
			return ip
		}
	}
	if len(ready) == 0 {
		return ""
	}
	return ready[rand.N(len(ready))]
}

// stopsAbruptly reports whether a pod is stopping, and runs a release that does not wait for its Service.
func (p *proxy) stopsAbruptly(ip string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.routes[ip].released && !p.routes[ip].until.IsZero()
}

// whileWriting runs change with a DNS cache, and with two clients of the Service that must not see a write fail. One
// keeps its connection, as Vault does, and the other opens one for each write.
func (r *release) whileWriting(change func()) {
	r.t.Helper()
	cachedNamespaces.Store(r.namespace, true)
	defer cachedNamespaces.Delete(r.namespace)
	ctx, stop := context.WithCancel(r.t.Context())
	var writers sync.WaitGroup
	defer writers.Wait()
	defer stop()
	prefix := fmt.Sprint("load/", time.Now().UnixNano(), "/")
	var written atomic.Int64
	for _, persistent := range []bool{true, false} {
		transport := &http.Transport{TLSClientConfig: r.tlsConfig(), ForceAttemptHTTP2: persistent, DisableKeepAlives: !persistent}
		writers.Go(func() { written.Add(r.write(ctx, transport, fmt.Sprint(prefix, persistent, "/"))) })
	}
	change()
	stop()
	writers.Wait()
	var keys []string
	r.api("GET", "/v1/kv/"+prefix+"?keys", "", &keys)
	require.GreaterOrEqual(r.t, int64(len(keys)), written.Load())
	r.t.Logf("%d writes succeeded", written.Load())
}

// write writes new keys until ctx ends or a write fails, and returns how many were acknowledged.
func (r *release) write(ctx context.Context, transport *http.Transport, prefix string) (written int64) {
	defer transport.CloseIdleConnections()
	var pod atomic.Value
	pod.Store("")
	transport.DialContext = func(ctx context.Context, network, _ string) (net.Conn, error) {
		ip := r.proxy.pick()
		pod.Store(ip)
		if ip == "" {
			return nil, errors.New("the Service has no endpoints")
		}
		return new(net.Dialer).DialContext(ctx, network, ip+":8500")
	}
	client := &http.Client{Transport: transport, Timeout: time.Minute}
	for ; ctx.Err() == nil; time.Sleep(writeInterval) {
		err := put(client, r.token, fmt.Sprint(prefix, written))
		if err == nil {
			written++
		} else if ip := pod.Load().(string); !r.proxy.stopsAbruptly(ip) {
			r.log.Notef("a write at %s failed: %v", ip, err)
			r.t.Errorf("a write at %s failed: %v", ip, err)
			break
		}
	}
	return written
}

func put(client *http.Client, token, key string) error {
	req, err := http.NewRequest("PUT", "https://service/v1/kv/"+key, strings.NewReader(key))
	if err != nil {
		return err
	}
	req.Header.Set("X-Consul-Token", token)
	res, err := client.Do(req)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	if err == nil && res.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s", res.Status, text)
	}
	return err
}
