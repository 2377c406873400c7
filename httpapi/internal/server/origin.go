package server

import (
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/base/phrase"
)

// checkOrigin rejects requests that a foreign web page makes a browser send to a node on loopback, such as
// a pop that would delete a key. Such a request either has a foreign origin, or uses a host name that the
// page's owner has pointed at this node (DNS rebinding).
func (h *Handler) checkOrigin(r *http.Request) error {
	if !h.isOwnHost(r.Host) {
		return backend.Errorf(backend.Unauthorized, "", phrase.HostRefused+" %q: this node accepts IP addresses, localhost and %s; add the name to http_hosts if it belongs to this node", r.Host, strings.Join(h.cfg.Hosts, ", "))
	}
	if err := h.origin.Check(r); err != nil {
		return backend.Errorf(backend.Unauthorized, "", "refused a cross-origin request: %w", err)
	}
	return nil
}

// isOwnHost reports whether a Host header refers to this node. IP addresses and localhost cannot be
// rebound, and browsers never send an empty name.
func (h *Handler) isOwnHost(host string) bool {
	name := strings.ToLower(strings.TrimSuffix((&url.URL{Host: host}).Hostname(), "."))
	if len(h.cfg.Hosts) == 0 || name == "" || name == "localhost" || strings.HasSuffix(name, ".localhost") {
		return true
	}
	_, err := netip.ParseAddr(name)
	return err == nil || slices.ContainsFunc(h.cfg.Hosts, func(own string) bool { return strings.EqualFold(own, name) })
}
