//go:build kubernetes

package kubernetes

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
)

// release is a ring named chord in a namespace of its own.
type release struct {
	*runner
	t *testing.T
	// service and token are what the ring's clients use.
	service, token string
	ringID         string
	keys           int // how many have been written
	began          time.Time
}

// newRelease creates a restricted namespace, unless the namespace is default.
func newRelease(t *testing.T, namespace string) *release {
	t.Parallel()
	if namespace != "default" {
		labels := object{"pod-security.kubernetes.io/enforce": "restricted"}
		require.NoError(t, call("POST", "/api/v1/namespaces", object{"metadata": object{"name": namespace, "labels": labels}}, nil))
	}
	return &release{runner: startRunner(t, namespace), t: t, service: "chord-client", began: time.Now()}
}

// run runs a command line of kubectl or helm in the namespace.
func (r *release) run(line string) string {
	r.t.Helper()
	r.t.Logf("%v: %s", time.Since(r.began).Round(time.Second), line)
	r.log.Notef("%s", line)
	return run(r.t, append(strings.Fields(line), "-n", r.namespace)...)
}

func (r *release) install(flags string) {
	r.t.Helper()
	r.run("helm install chord " + chart + " " + flags)
	if r.token == "" {
		r.token = string(r.secret("token")["token"])
	}
}

func (r *release) upgrade(values string) {
	r.t.Helper()
	r.run("helm upgrade chord " + chart + " --reuse-values --set " + values)
}

func (r *release) secret(suffix string) map[string][]byte {
	data, err := readSecret(r.namespace, "chord-"+suffix)
	require.NoError(r.t, err)
	return data
}

// secrets returns the generated Secrets by their suffixes.
func (r *release) secrets() map[string]map[string][]byte {
	all := map[string]map[string][]byte{}
	for _, suffix := range []string{"ca", "tls", "gossip", "token"} {
		all[suffix] = r.secret(suffix)
	}
	return all
}

func (r *release) mustExec(pod string, args ...string) string {
	r.t.Helper()
	return r.mustPipe("", pod, args...)
}

func (r *release) mustPipe(input, pod string, args ...string) string {
	r.t.Helper()
	out, err := r.pipe(input, pod, args...)
	require.NoError(r.t, err)
	return out
}

// tlsConfig verifies a pod as a client of the Service does.
func (r *release) tlsConfig() *tls.Config {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(r.secret("tls")["chord-ca.pem"])
	return &tls.Config{RootCAs: roots, ServerName: r.service + "." + r.namespace + ".svc"}
}

// request calls a pod behind the Service, and verifies its certificate. It retries while the ring is unavailable.
func (r *release) request(method string, port uint16, path, token, body string) (status int, response string) {
	r.t.Helper()
	client := http.Client{Timeout: 15 * time.Second, Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: r.tlsConfig()}}
	await(r.t, path, func(ctx context.Context) error {
		addrs, err := endpoints(r.namespace, r.service, "")
		if len(addrs) == 0 {
			return errors.Join(errors.New("no endpoints"), err)
		}
		req, err := http.NewRequestWithContext(ctx, method, "https://"+netip.AddrPortFrom(addrs[r.keys%len(addrs)], port).String()+path, strings.NewReader(body))
		require.NoError(r.t, err)
		req.Header.Set("X-Consul-Token", token)
		res, err := client.Do(req)
		if err != nil {
			return err
		}
		defer res.Body.Close()
		text, err := io.ReadAll(res.Body)
		if status, response = res.StatusCode, string(text); status >= 500 {
			return errors.New(response)
		}
		return err
	})
	return status, response
}

// api sends a request with the token, which must succeed, and decodes the response.
func (r *release) api(method, path, body string, out any) {
	r.t.Helper()
	status, response := r.request(method, 8500, path, r.token, body)
	require.Equal(r.t, http.StatusOK, status, response)
	require.NoError(r.t, json.Unmarshal([]byte(response), &out))
}

func (r *release) requireDenied(token string) {
	r.t.Helper()
	status, response := r.request("PUT", 8500, "/v1/kv/denied", token, "")
	require.Equal(r.t, http.StatusForbidden, status, response)
}

// awaitPods waits until exactly n pods exist, which are ready and have the current template.
func (r *release) awaitPods(n int) {
	r.t.Helper()
	await(r.t, fmt.Sprint(n, " ready pods"), func(context.Context) error {
		var set struct {
			Metadata struct{ Generation int }
			Status   struct {
				ObservedGeneration int
				UpdateRevision     string
			}
		}
		if err := call("GET", "/apis/apps/v1/namespaces/"+r.namespace+"/statefulsets/chord", nil, &set); err != nil && n > 0 {
			return err
		}
		pods, err := r.pods()
		if err != nil || len(pods) != n || set.Metadata.Generation != set.Status.ObservedGeneration {
			return errors.Join(fmt.Errorf("%d pods of %+v", len(pods), set), err)
		}
		r.mu.Lock()
		defer r.mu.Unlock()
		for _, p := range pods {
			m, c := p.Metadata, r.containers[p.Metadata.UID]
			if c == nil || c.reported != "True" || !m.DeletionTimestamp.IsZero() || m.Labels["controller-revision-hash"] != set.Status.UpdateRevision {
				return fmt.Errorf("%s is outdated or not ready", m.Name)
			}
		}
		return nil
	})
}

// settle waits until n pods are the only members of the original ring, checks all keys, and writes more. It
// returns the members' IDs by name.
func (r *release) settle(n int) map[string]string {
	r.t.Helper()
	r.awaitPods(n)
	var ring ringadmin.Ring
	await(r.t, fmt.Sprint(n, " members"), func(context.Context) error {
		ring = ringadmin.Ring{}
		if r.api("GET", "/v1/ring", "", &ring); ring.Joint || len(ring.Members) != n {
			return fmt.Errorf("the ring is %+v", ring)
		}
		return nil
	})
	if r.ringID == "" {
		r.ringID = ring.RingID
	}
	require.Equal(r.t, r.ringID, ring.RingID)
	for range 5 {
		key := fmt.Sprint("data/", r.keys)
		r.api("PUT", "/v1/kv/"+key, key, nil)
		r.keys++
	}
	var entries []struct {
		Key   string
		Value []byte
	}
	r.api("GET", "/v1/kv/data/?recurse", "", &entries)
	require.Len(r.t, entries, r.keys)
	for _, e := range entries {
		require.Equal(r.t, e.Key, string(e.Value))
	}
	ids := map[string]string{}
	for _, m := range ring.Members {
		ids[m.Name] = m.ID
	}
	return ids
}

func (r *release) logged(text string) bool {
	all, err := os.ReadFile(filepath.Join(r.dir, "log"))
	require.NoError(r.t, err)
	return strings.Contains(string(all), text)
}

func (r *release) awaitLog(text string) {
	r.t.Helper()
	await(r.t, text, func(context.Context) error {
		if !r.logged(text) {
			return errors.New("no pod has logged it")
		}
		return nil
	})
}
