package server

import (
	"net/http"
	"strings"
)

// Released clients do not name themselves. Where two of them expect different things from the same request,
// their headers tell them apart. No permission depends on that.

func isGoClient(r *http.Request) bool { return strings.HasPrefix(r.UserAgent(), "Go-http-client/") }

// mayBeTerraform reports whether a request may come from Terraform's provider, which uses Consul's Go client.
func mayBeTerraform(r *http.Request) bool {
	return isGoClient(r) || strings.Contains(strings.ToLower(r.UserAgent()), "terraform")
}

// isOwnUpload reports whether httpapi.Client sent a snapshot. Consul's Go client does not send Expect.
func isOwnUpload(r *http.Request) bool {
	return isGoClient(r) && r.Header.Get("Expect") == "100-continue" && r.Header.Get("Content-Type") == "application/octet-stream"
}
