package throwaway

import (
	"context"
	"crypto/subtle"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httputil"
	"slices"
	"strings"

	"github.com/chord-plugin/chord-plugin/internal/base/sleep"
)

const refusedWrite = "this server is a copy of the past, and a change would be lost with it. Send the change to the real " +
	"server. If the request only decrypts or signs, run chord-plugin snapshot open with -allow-writes"

const refusedAddress = "this is a throw-away server; use the full address that chord-plugin snapshot open printed"

const unsealPath = "/v1/sys/unseal"

var readMethods = []string{http.MethodGet, http.MethodHead, "LIST", "SCAN"}

// newProxy returns the handler of the address that the operator gets. It refuses writes, because an operator who has
// forgotten to change the address back would believe that the secret is restored.
func newProxy(toServer http.RoundTripper, storage *Storage, allowWrites bool, log io.Writer) http.Handler {
	client := &http.Client{Transport: toServer}
	namespaces := &reopener{toServer: toServer, log: log}
	proxy := &httputil.ReverseProxy{
		Transport: namespaces,
		Rewrite:   func(r *httputil.ProxyRequest) { r.Out.URL.Scheme, r.Out.URL.Host = "http", serverHost },
		ModifyResponse: func(resp *http.Response) error {
			if resp.Request.URL.Path == unsealPath {
				return awaitActive(resp.Request.Context(), client, storage)
			}
			return nil
		},
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, err error) {
			respondError(w, http.StatusBadGateway, err.Error())
		},
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		unseals := r.URL.Path == unsealPath || namespaceUnsealPath.MatchString(r.URL.Path)
		if !allowWrites && !slices.Contains(readMethods, r.Method) && !unseals {
			respondError(w, http.StatusMethodNotAllowed, refusedWrite)
			return
		}
		err := storage.catchUp(r.Context())
		if err == nil {
			err = awaitActive(r.Context(), client, storage)
		}
		if err != nil {
			respondError(w, http.StatusServiceUnavailable, "today's rights are unknown: "+err.Error())
			return
		}
		namespaces.reopen(r.Context(), storage.activeSession(r.Context()))
		// Otherwise a quick response closes the request's body before the proxy has found its end, and the proxy drops the response.
		_ = http.NewResponseController(w).EnableFullDuplex()
		proxy.ServeHTTP(w, r)
	})
}

// behindSecret serves only the requests whose path begins with a secret folder, and removes that. The hosts' clients put
// the path of their address before each route.
//
// The server counts the uses of a token on its own, and stays unsealed if the real one is sealed, so only the operator may
// reach it.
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

// awaitActive waits until the server is sealed, or active in a term that has not been ended. It fails only if ctx ends.
func awaitActive(ctx context.Context, client *http.Client, storage *Storage) error {
	for {
		// A server reports that it is active until it learns of the loss of its lock, and only then asks for the next.
		if storage.activeSession(ctx) != "" && ask(ctx, client, "health", &struct{}{}) {
			return nil
		}
		var seal struct{ Sealed bool }
		if ask(ctx, client, "seal-status", &seal) && seal.Sealed {
			return nil
		}
		if err := sleep.For(ctx, startPoll); err != nil {
			return err
		}
	}
}

// respondError answers in the format that the hosts' clients print.
func respondError(w http.ResponseWriter, status int, text string) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(map[string][]string{"errors": {text}}) // The client is gone.
}
