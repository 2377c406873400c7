// Package kube makes a ring follow the size of the Kubernetes StatefulSet that runs its members.
package kube

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"time"
)

// AccountDir is where Kubernetes mounts the credentials of a pod's service account.
const AccountDir = "/var/run/secrets/kubernetes.io/serviceaccount"

const (
	requestTimeout = 5 * time.Second
	maxResponse    = 4 << 20
)

// errRefused means that the StatefulSet, or the permission to read it, does not exist. An uninstall deletes
// them in any order.
var errRefused = errors.New("check that it exists, and that the pod's service account may get it")

// API reads one StatefulSet from the API server at Addr, with the service account in Dir. DataDir is where its pods
// keep their data.
type API struct{ Addr, Dir, Set, DataDir string }

func (a API) getSet(ctx context.Context, out any) error {
	return a.get(ctx, "apis/apps/v1", "statefulsets/"+a.Set, out)
}

// Replicas returns the desired number of pods, which is 0 while the StatefulSet is being deleted.
func (a API) Replicas(ctx context.Context) (int, error) {
	var set struct {
		Metadata struct{ DeletionTimestamp string }
		Spec     struct {
			Replicas int
			Ordinals struct{ Start int }
		}
	}
	switch err := a.getSet(ctx, &set); {
	case err != nil:
		return 0, fmt.Errorf("cannot read the StatefulSet %q: %w", a.Set, err)
	case set.Spec.Ordinals.Start != 0:
		return 0, fmt.Errorf("the StatefulSet %q does not number its pods from 0; remove its spec.ordinals", a.Set)
	case set.Metadata.DeletionTimestamp != "":
		return 0, nil
	}
	return set.Spec.Replicas, nil
}

// get decodes a resource of the pod's namespace into out. It reads the credentials each time, because Kubernetes
// rotates them.
func (a API) get(ctx context.Context, group, resource string, out any) error {
	account := map[string]string{}
	for _, name := range []string{"namespace", "token", "ca.crt"} {
		text, err := os.ReadFile(filepath.Join(a.Dir, name))
		if err != nil {
			return fmt.Errorf("%w; set automountServiceAccountToken in the pod", err)
		}
		account[name] = strings.TrimSpace(string(text))
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM([]byte(account["ca.crt"])) {
		return fmt.Errorf("%s has no certificate", filepath.Join(a.Dir, "ca.crt"))
	}
	url := fmt.Sprintf("https://%s/%s/namespaces/%s/%s", a.Addr, group, account["namespace"], resource)
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	req.Header.Set("Authorization", "Bearer "+account["token"])
	client := http.Client{Timeout: requestTimeout, Transport: &http.Transport{
		TLSClientConfig: &tls.Config{RootCAs: roots}, TLSHandshakeTimeout: requestTimeout, DisableKeepAlives: true,
	}}
	res, err := client.Do(req)
	if err != nil {
		return fmt.Errorf("%w; check that the pod can reach the API server", err)
	}
	defer res.Body.Close()
	switch res.StatusCode {
	case http.StatusOK:
		return json.NewDecoder(io.LimitReader(res.Body, maxResponse)).Decode(out)
	case http.StatusUnauthorized, http.StatusForbidden, http.StatusNotFound:
		return fmt.Errorf("%s; %w", res.Status, errRefused)
	}
	return fmt.Errorf("the API server answered %s", res.Status)
}
