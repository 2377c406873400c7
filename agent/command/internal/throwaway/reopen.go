package throwaway

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"sync"
)

// OpenBao loads the keyring and the children of a namespace with its own seal only when that is unsealed. In the next
// term, it stays unsealed, but its children are gone. So the proxy keeps the operator's unseal requests, and in each new
// term, it seals those namespaces and repeats the requests.

const (
	// maxUnseals exceeds the 255 shares of a seal.
	maxUnseals    = 1024
	maxUnsealSize = 4 << 10
)

const reopenWarning = "warning: today's rights have changed, and a namespace with its own seal could not be reloaded (%v). " +
	"Unseal it again. If it is unsealed, start this command again, and use a token that may also seal it\n"

var namespaceUnsealPath = regexp.MustCompile(`^/v1/(?:[^/]+/)*sys/namespaces/[^/]+/unseal$`)

// A reopener is the transport of the operator's requests.
type reopener struct {
	toServer http.RoundTripper
	log      io.Writer

	// mu guards the rest. term is the session in which the server has last got the unseals.
	mu      sync.Mutex
	term    string
	unseals []unseal
}

// An unseal is a request with one key of a namespace.
type unseal struct {
	path   string
	header http.Header
	body   []byte
}

func (u unseal) hasSameTarget(other unseal) bool {
	const namespace = "X-Vault-Namespace"
	return u.path == other.path && u.header.Get(namespace) == other.header.Get(namespace)
}

// RoundTrip sends a request, and keeps it if it has given a namespace one of its keys.
func (o *reopener) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.Body == nil || !namespaceUnsealPath.MatchString(r.URL.Path) {
		return o.toServer.RoundTrip(r)
	}
	defer r.Body.Close() // read-only
	body, err := io.ReadAll(http.MaxBytesReader(nil, r.Body, maxUnsealSize))
	if err != nil {
		return nil, err
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	u := unseal{path: r.URL.Path, header: r.Header.Clone(), body: body}
	resp, err := o.send(r.Context(), u)
	switch {
	case err != nil, resp.StatusCode == http.StatusForbidden:
	case resp.StatusCode != http.StatusOK: // After a wrong key, the server starts over.
		o.unseals = slices.DeleteFunc(o.unseals, u.hasSameTarget)
	case len(o.unseals) < maxUnseals:
		o.unseals = append(o.unseals, u)
	}
	return resp, err
}

func (o *reopener) send(ctx context.Context, u unseal) (*http.Response, error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodPut, "http://"+serverHost, bytes.NewReader(u.body))
	if err != nil {
		return nil, err
	}
	r.URL.Path, r.Header = u.path, u.header
	return o.toServer.RoundTrip(r)
}

// reopen reloads the unsealed namespaces if the server's term, which is empty while it is sealed, is a new one.
func (o *reopener) reopen(ctx context.Context, term string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if term == "" || term == o.term {
		return
	}
	err := o.repeatUnseals(ctx)
	if ctx.Err() != nil { // The next request tries again.
		return
	}
	o.term = term
	if err != nil {
		o.unseals = nil
		fmt.Fprintf(o.log, reopenWarning, err)
	}
}

func (o *reopener) repeatUnseals(ctx context.Context) error {
	for i, u := range o.unseals {
		requests := []unseal{u}
		if !slices.ContainsFunc(o.unseals[:i], u.hasSameTarget) {
			requests = []unseal{{path: strings.TrimSuffix(u.path, "unseal") + "seal", header: u.header}, u}
		}
		for _, request := range requests {
			resp, err := o.send(ctx, request)
			if err != nil {
				return err
			}
			resp.Body.Close() // read-only
			if resp.StatusCode >= http.StatusBadRequest {
				return fmt.Errorf("%q: %s", request.path, resp.Status)
			}
		}
	}
	return nil
}
