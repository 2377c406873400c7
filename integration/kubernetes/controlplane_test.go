//go:build kubernetes

package kubernetes

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/internal/harness/process"
)

const (
	// controlIP serves the API and DNS, on the loopback interface of the test's network. The pods reach it
	// through gatewayIP.
	controlIP  = "10.96.0.1"
	gatewayIP  = "10.1.0.1"
	apiURL     = "https://" + controlIP + ":6443"
	adminToken = "admin"
	zones      = 3
)

type object = map[string]any

// unverified accepts any certificate, as a kubelet's probes do.
var unverified = &http.Client{Timeout: 30 * time.Second, Transport: &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, MaxIdleConnsPerHost: 32}}

var errNotFound = errors.New("not found")

// call sends a request to the API server. in and out may be nil.
func call(method, path string, in, out any) (err error) {
	var body []byte
	if in != nil {
		if body, err = json.Marshal(in); err != nil {
			return err
		}
	}
	req, err := http.NewRequest(method, apiURL+path, bytes.NewReader(body))
	if err != nil {
		return err
	}
	req.Header.Set("Authorization", "Bearer "+adminToken)
	req.Header.Set("Content-Type", "application/json")
	if method == http.MethodPatch {
		req.Header.Set("Content-Type", "application/merge-patch+json")
	}
	res, err := unverified.Do(req)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	switch body, err = io.ReadAll(res.Body); {
	case res.StatusCode == http.StatusNotFound:
		return fmt.Errorf("%s: %w", path, errNotFound)
	case res.StatusCode >= 300:
		return fmt.Errorf("%s %s: %s", method, path, body)
	case err != nil || out == nil:
		return err
	}
	return json.Unmarshal(body, out)
}

func readSecret(namespace, name string) (map[string][]byte, error) {
	var secret struct{ Data map[string][]byte }
	err := call("GET", "/api/v1/namespaces/"+namespace+"/secrets/"+name, nil, &secret)
	return secret.Data, err
}

// openLog returns a log whose end is shown if the test fails.
func openLog(t *testing.T, dir string, lines int) *process.Log {
	log, err := process.OpenLog(filepath.Join(dir, "log"))
	require.NoError(t, err)
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(log.Tail(lines))
		}
		log.Close()
	})
	return log
}

// startControlPlane starts a cluster with one node in each zone, and points kubectl and helm at it.
func startControlPlane(t *testing.T) {
	run(t, "sh", "-ec", `ip link set lo up; ip addr add $0/32 dev lo
		ip link add name pods address 02:00:00:00:00:01 type bridge; ip addr add $1/16 dev pods; ip link set pods up`, controlIP, gatewayIP)
	home := os.Getenv("HOME")
	runIn(t, home, agentBinary, "tls", "ca")
	runIn(t, home, agentBinary, "tls", "cert", "api", controlIP)
	require.NoError(t, writeFiles(home, map[string][]byte{
		"tokens.csv": []byte(adminToken + ",admin,admin,system:masters\n"),
		".kube/config": fmt.Appendf(nil, `current-context: test
contexts: [{name: test, context: {cluster: test, user: admin}}]
clusters: [{name: test, cluster: {server: %q, certificate-authority: ../chord-ca.pem}}]
users: [{name: admin, user: {token: %s}}]`, apiURL, adminToken),
	}))
	start := func(program, flags string) {
		args := strings.Fields(flags)
		for i := range args {
			args[i] = strings.Replace(args[i], "~", home, 1)
		}
		p, err := process.Start(process.Config{Path: program, Args: args, Env: os.Environ(), Out: openLog(t, t.TempDir(), 5)})
		require.NoError(t, err)
		t.Cleanup(func() { p.Close() })
	}
	start("etcd", "--data-dir=~/etcd --unsafe-no-fsync")
	start("kube-apiserver", `--etcd-servers=http://127.0.0.1:2379 --bind-address=`+controlIP+` --advertise-address=`+controlIP+`
		--service-cluster-ip-range=10.96.0.0/24 --tls-cert-file=~/api.pem --tls-private-key-file=~/api-key.pem
		--token-auth-file=~/tokens.csv --authorization-mode=RBAC --feature-gates=PodTopologyLabelsAdmission=true
		--service-account-issuer=test --service-account-key-file=~/api.pem --service-account-signing-key-file=~/api-key.pem`)
	await(t, "the API server", func(context.Context) error { return call("GET", "/readyz", nil, nil) })
	start("kube-controller-manager", `--kubeconfig=~/.kube/config --leader-elect=false --secure-port=0
		--controllers=statefulset,deployment,replicaset,endpointslice,serviceaccount,pvc-protection,garbagecollector,disruption`)
	for i := range zones {
		node := object{"name": fmt.Sprint("node-", i), "labels": object{"topology.kubernetes.io/zone": fmt.Sprint("zone-", i)}}
		require.NoError(t, call("POST", "/api/v1/nodes", object{"metadata": node}, nil))
	}
	serveDNS(t)
}

func writeFiles(dir string, files map[string][]byte) (err error) {
	for name, data := range files {
		path := filepath.Join(dir, name)
		err = errors.Join(err, os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, data, 0o600))
	}
	return err
}
