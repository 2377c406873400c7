package server

import (
	"net"
	"net/http"

	"github.com/chord-plugin/chord-plugin/httpapi/internal/acl"
)

// ownerAddr is the local address of a connection whose listener has verified that the peer can read and
// write the member's data files. Tokens would protect nothing from such a peer.
type ownerAddr interface{ OwnerOnly() bool }

// identifySocket completes the caller of a request that arrived on a unix socket. A token that the caller
// presents applies as it does elsewhere.
func (c *caller) identifySocket(r *http.Request) {
	addr, ok := r.Context().Value(http.LocalAddrContextKey).(net.Addr)
	if !ok || addr.Network() != "unix" {
		return
	}
	c.local = true
	if owner, ok := addr.(ownerAddr); ok && owner.OwnerOnly() && c.secret == "" {
		c.secret = acl.OwnerSecret
	}
}
