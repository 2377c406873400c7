package replica

import (
	"fmt"
	"slices"
	"strings"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/internal/base/phrase"
)

// The shards decide which changes the owners have room for; see register/space.go.

// lacksRoom reports whether a change was refused because too few owners have room for it.
func lacksRoom(res *register.Result) bool {
	return res.Outcome == register.Overloaded && res.Owners > 0
}

// noRoomError returns the error for a change for which lacksRoom holds.
func (r *Replica) noRoomError(key string, c *register.Change) *backend.Error {
	why := r.describeDisks(key)
	switch {
	case len(c.Data) > 0:
		return backend.Errorf(backend.NotReady, key, "too few owners of the key have room for new data: %s; "+
			phrase.NothingChanged+". Delete keys, or give the owners more space", why)
	case c.Kind == register.Place:
		// This code makes a recursive delete fall back to deleting key by key.
		return backend.Errorf(backend.TooLarge, key, "the transaction is too large for the space that is left: %s; "+
			"delete keys without a transaction, or give the owners more space", why)
	}
	return backend.Errorf(backend.NotReady, key, "the owners of the key have room only for plain deletes: %s; "+
		"delete keys without a fence or a transaction, or give the owners more space", why)
}

// describeDisks names the owners of a key that are full or down.
func (r *Replica) describeDisks(key string) string {
	var parts []string
	self, g := r.core.ID.Node(), r.core.State().Placement.Group(key)
	for _, owner := range g.Owners() {
		switch full := r.core.Peers.Full(owner); {
		case full && owner == self:
			space := r.core.DiskSpace()
			free := fmt.Sprintf("%d of %d MiB free", space.Free>>20, space.Total>>20)
			parts = append(parts, "the "+r.core.Medium(self)+" of this member is nearly full ("+free+")")
		case full:
			parts = append(parts, fmt.Sprintf("the %s of %q is nearly full", r.core.Medium(owner), r.core.NameOf(owner)))
		case owner != self && r.core.Peers.Avoided(owner):
			parts = append(parts, fmt.Sprintf("%q is not available", r.core.NameOf(owner)))
		}
	}
	if !slices.ContainsFunc(g.Owners(), r.core.Peers.Full) { // gossip has yet to report them
		parts = append(parts, "they are nearly full")
	}
	return strings.Join(parts, ", ")
}

// Grows reports whether a cell with size bytes of data needs space that a full disk cannot spare.
func (r *Replica) Grows(key string, size int) bool {
	if size == 0 || strings.HasPrefix(key, core.InternalPrefix) {
		return false // transactions and sessions must be able to end
	}
	if r.core.Store.Exhausted() {
		return true
	}
	cell, _, err := r.core.Store.Load(key)
	return err == nil && size > cell.Value.Size()
}
