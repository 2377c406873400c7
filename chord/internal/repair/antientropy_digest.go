package repair

import (
	"context"

	"github.com/chord-plugin/chord-plugin/chord/internal/barrier"
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/fencing"
	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/internal/protocol/antientropy"
	"github.com/chord-plugin/chord-plugin/mesh"
)

// DigestRequest asks a member for the digest of the keys after After that it shares with the requester. The
// member scans at most Limit keys, and so determines where the range ends.
type DigestRequest struct {
	//lint:ignore U1000 read by the codec
	_struct bool `codec:",toarray"`

	Epoch uint64
	For   []byte // the requester's ID
	After string
	Limit int
	// Fences is the requester's fence table, sent with the first range.
	Fences fencing.Table
}

// DigestReply is the digest of one range. If More is set, the range ends at Next. Otherwise it extends to
// the last key.
type DigestReply struct {
	//lint:ignore U1000 read by the codec
	_struct bool `codec:",toarray"`

	Next string
	More bool
	Hash []byte
	// Fences is the member's fence table, sent with the first range.
	Fences fencing.Table
	// Changes is the result of Repairer.changeCounter, sent with the first range. Version 0.1.0 leaves it
	// 0.
	Changes uint64
}

func (r *Repairer) onDigest(ctx context.Context, req *DigestRequest) (*DigestReply, error) {
	st, err := r.core.RequireOwner(req.Epoch)
	if err != nil {
		return nil, err
	}
	if !st.Purged() && barrier.Holds(barrier.Purge) {
		return nil, &mesh.RemoteError{Code: core.CodeNotReady, Message: "still purging keys that it no longer owns"}
	}
	page, err := r.onPage(ctx, &PageRequest{Epoch: req.Epoch, For: req.For, Which: SelectShared, After: req.After, Limit: req.Limit})
	if err != nil {
		return nil, err
	}
	var changes uint64
	if req.After == "" {
		id, err := ring.IDFromBytes(req.For)
		if err != nil {
			return nil, err
		}
		r.noteBegun(st, id)
		changes = r.changeCounter(id)
		if barrier.Holds(barrier.RepairFences) {
			if err := r.fencing.MergeTable(req.Fences); err != nil {
				return nil, err
			}
		}
	}
	d := antientropy.NewDigest()
	d.Add(page.Copies)
	return &DigestReply{Next: page.Next, More: page.More, Hash: d.Sum(), Fences: page.Fences, Changes: changes}, nil
}

// changeCounter returns a number that changes whenever this member writes a cell, or 0 if a comparison with the
// given member is needed regardless of writes. Versions 0.2.0 and 0.3.0 use it to skip comparisons.
func (r *Repairer) changeCounter(id ring.ID) uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	if p := r.pairs[id]; p == nil || p.behind || r.sawDead || r.fencing.SawDead() {
		return 0
	}
	return r.core.Store.Counter()
}
