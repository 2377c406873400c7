package replica

import (
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/register"
	"github.com/chord-plugin/chord-plugin/gossip"
)

// StrandedAge is the age from which a write is no longer being retried for its caller.
const StrandedAge = 30 * time.Second

// checkDiskSpace returns an error for a change that this node's disk has no space for.
func (r *Replica) checkDiskSpace(key string, c *register.Change) error {
	if !r.core.DiskFull() {
		return nil
	}
	space := r.core.DiskSpace()
	switch {
	case r.Grows(key, len(c.Data)):
		return backend.Errorf(backend.NotReady, key, "the disk of this member is nearly full (%d of %d MiB free): it rejects new data until space is freed. Delete keys, or give it a larger disk; other members may have space", space.Free>>20, space.Total>>20)
	case !r.core.Store.Exhausted() || !r.copiesValue(key, c):
		return nil
	case c.Kind == register.Place:
		// This code makes a recursive delete fall back to deleting key by key.
		return backend.Errorf(backend.TooLarge, key, "the transaction is too large for the space left on the disk of this member; delete keys without a transaction, or give it a larger disk")
	}
	return backend.Errorf(backend.NotReady, key, "the disk of this member has no space left for anything but plain deletes; delete keys without a fence or a transaction, or give it a larger disk")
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

// copiesValue reports whether a change that carries no data stores the old value again. Resolving an intent
// does too, unless it deletes the key. Readers do not depend on intents being resolved.
func (r *Replica) copiesValue(key string, c *register.Change) bool {
	if c.Kind != register.Place && c.Kind != register.Resolve && len(c.Fences) == 0 || strings.HasPrefix(key, core.InternalPrefix) {
		return false
	}
	cell, _, err := r.core.Store.Load(key)
	kept := cell.Value
	if c.Kind == register.Resolve && c.Over.Committed {
		kept = kept.Applied()
	}
	return err == nil && len(kept.Data) > 0
}

// dropsForSpace reports whether this node ignores a message because its disk is full.
func (r *Replica) dropsForSpace(m *register.Message) bool {
	if !m.Writes() || !r.core.DiskFull() {
		return false
	}
	if r.core.Store.Exhausted() {
		return r.Grows(m.Key, m.Size()) || m.Change != nil && r.copiesValue(m.Key, m.Change)
	}
	return r.Grows(m.Key, m.Size()) && !r.isStranded(m)
}

// isStranded reports whether a message retries an old write that cannot be chosen without members whose
// disks are full. Until it is chosen, its key cannot be read and its folder cannot be listed, so the folder
// could not be deleted to free space.
func (r *Replica) isStranded(m *register.Message) bool {
	st := r.core.State()
	if st == nil || m.Kind != register.MsgAccept || r.core.Clock.Now().Sub(register.TimeOf(m.Cell.Value.Write().Time)) < StrandedAge {
		return false
	}
	owners := st.Placement.Group(m.Key)
	var withSpace uint16
	for _, g := range r.core.Gossip.Members() {
		if i := owners.Index(g.ID.Node()); i >= 0 && g.ID != r.core.ID && !g.Full && g.State == gossip.Alive && r.core.Peers.Usable(g.ID.Node()) {
			withSpace |= 1 << i
		}
	}
	return !owners.Quorum(withSpace)
}
