package throwaway

import (
	"context"
	"crypto/subtle"
	"encoding/json"
	"net/http"
	"net/http/httputil"
	"regexp"
	"slices"
	"strings"

	"github.com/chord-plugin/chord-plugin/internal/base/sleep"
)

const refusedWrite = "this server is a copy of the past, and a change would be lost with it. Send the change to the real " +
	"server. If the request only decrypts or signs, run chord-plugin snapshot open with -allow-writes"

const refusedAddress = "this is a throw-away server; use the full address that chord-plugin snapshot open printed"

var (
	readMethods = []string{http.MethodGet, http.MethodHead, "LIST", "SCAN"}
	// unsealPath also matches the route that unseals a namespace with its own seal.
	unsealPath = regexp.MustCompile(`^/v1/(?:sys|(?:[^/]+/)*sys/namespaces/[^/]+)/unseal$`)
)

// newProxy returns the handler of the address that the operator gets. It refuses writes, because an operator who has
// forgotten to change the address back would believe that the secret is restored.
func newProxy(toServer http.RoundTripper, allowWrites bool) http.Handler {
	proxy := &httputil.ReverseProxy{
		Transport: toServer,
		Rewrite:   func(r *httputil.ProxyRequest) { r.Out.URL.Scheme, r.Out.URL.Host = "http", serverHost },
		ModifyResponse: func(resp *http.Response) error {
			if resp.Request.URL.Path == "/v1/sys/unseal" {
				awaitActive(resp.Request.Context(), &http.Client{Transport: toServer})
			}
			return nil
		},
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, err error) {
			respondError(w, http.StatusBadGateway, err.Error())
		},
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if allowWrites || slices.Contains(readMethods, r.Method) || unsealPath.MatchString(r.URL.Path) {
			proxy.ServeHTTP(w, r)
			return
		}
		respondError(w, http.StatusMethodNotAllowed, refusedWrite)
	})
}

// behindSecret serves only the requests whose path begins with a secret folder, and removes that. The hosts' clients put
// the path of their address before each route.
//
// The server loads entities, groups and the names of the policies only at its start, and counts the uses of a token on its
// own. It can therefore accept a token that the real server has come to refuse, so only the operator may reach it.
func behindSecret(secret string, next http.Handler) http.Handler {
	next = http.StripPrefix("/"+secret, next)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		folder, _, _ := strings.Cut(strings.TrimPrefix(r.URL.Path, "/"), "/")
		if subtle.ConstantTimeCompare([]byte(folder), []byte(secret)) != 1 {
			respondError(w, http.StatusForbidden, refusedAddress)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// awaitActive waits until the server is active, unless it is still sealed. The operator's next request would otherwise fail.
func awaitActive(ctx context.Context, client *http.Client) {
	for {
		var seal struct{ Sealed bool }
		isUnsealed := ask(ctx, client, "seal-status", &seal) && !seal.Sealed
		if !isUnsealed || ask(ctx, client, "health", &struct{}{}) || sleep.For(ctx, startPoll) != nil {
			return
		}
	}
}

// respondError answers in the format that the hosts' clients print.
func respondError(w http.ResponseWriter, status int, text string) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(map[string][]string{"errors": {text}}) // The client is gone.
}
