package repair

import (
	"context"

	"github.com/chord-plugin/chord-plugin/chord/internal/barrier"
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/fencing"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/antientropy"
	"github.com/chord-plugin/chord-plugin/chord/ring"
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
	// Changes is always 0, and keeps its place in the encoding.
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
	if req.After == "" {
		id, err := ring.IDFromBytes(req.For)
		if err != nil {
			return nil, err
		}
		r.noteBegun(st, id)
		if barrier.Holds(barrier.RepairFences) {
			if err := r.fencing.MergeTable(req.Fences); err != nil {
				return nil, err
			}
		}
	}
	d := antientropy.NewDigest()
	d.Add(page.Copies)
	return &DigestReply{Next: page.Next, More: page.More, Hash: d.Sum(), Fences: page.Fences}, nil
}
