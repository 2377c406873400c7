package repair

import (
	"context"
	"fmt"
	"math"

	"github.com/chord-plugin/chord-plugin/chord/internal/barrier"
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/fencing"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/antientropy"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/store"
	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/mesh"
)

// Members compare and copy their data in pages. They first exchange keys with their accepted ballots, and
// then the cells that differ. Ring changes, anti-entropy and verify all use these requests.

// Selection says which keys a page includes.
type Selection uint8

const (
	// SelectAll includes all keys.
	SelectAll Selection = iota
	// SelectNew includes the keys that the requester owns on the New side.
	SelectNew
	// SelectShared includes the keys that the requester also owns.
	SelectShared
	// SelectHeads includes all keys, like SelectAll, but does not read the cells if the heads can name them.
	SelectHeads
)

// PageRequest asks a member for one page of its keys.
type PageRequest struct {
	//lint:ignore U1000 read by the codec
	_struct bool `codec:",toarray"`

	Epoch uint64
	For   []byte // the requester's ID
	Which Selection
	// After is the key after which the page begins. UpTo, unless empty, is the last key that it may
	// include. Limit is the maximum number of keys to scan.
	After, UpTo string
	Limit       int
	// Keys, unless empty, lists the only keys to read, in order. It may have at most maxPageLimit entries.
	Keys []string
	// Packed lets the reply use PageReply.Packed instead of Copies.
	Packed bool
}

// PageReply is one page. Next is the last key scanned, and More is set if there are keys after it.
type PageReply struct {
	//lint:ignore U1000 read by the codec
	_struct bool `codec:",toarray"`

	Copies []antientropy.Note
	Next   string
	More   bool
	// Scanned is how many keys were scanned. Total estimates how many the member holds, and is set only on
	// the first page of SelectNew.
	Scanned, Total uint64
	// Bound is an upper bound on the timestamps that this member has promised in earlier epochs; see
	// register.Shard.RaiseFloor.
	Bound uint64
	// Fences is the member's fence table, sent on the first and the last page.
	Fences fencing.Table
	// Alone is set if the member is idle: it is serving no other requests for keys.
	Alone bool
	// Packed holds Copies in the encoding of antientropy.AppendNote, which avoids msgpack's reflection on
	// each field.
	Packed []byte
}

// Unpack decodes Packed into Copies.
func (p *PageReply) Unpack() (err error) {
	if len(p.Packed) > 0 {
		p.Copies, err = antientropy.Unpack(p.Packed, int(min(p.Scanned, maxPageLimit)))
	}
	return err
}

const (
	// defaultPageLimit is how many keys a page scans if the request has no valid limit.
	defaultPageLimit = 1000
	// maxPageLimit is the highest limit that a request may have.
	maxPageLimit = 10000
)

func (r *Repairer) onPage(ctx context.Context, req *PageRequest) (*PageReply, error) {
	st, err := r.core.RequireOwner(req.Epoch)
	if err != nil {
		return nil, err
	}
	if st.Placement.Configuration().Joint() && barrier.Holds(barrier.SourceVotes) {
		// The copy must include the transactions of the previous epoch.
		if err := r.replica.AwaitVotes(ctx, req.Epoch, ""); err != nil {
			return nil, err
		}
	}
	id, err := ring.IDFromBytes(req.For)
	if err != nil {
		return nil, err
	}
	limit := req.Limit
	if limit <= 0 || limit > maxPageLimit {
		limit = defaultPageLimit
	}
	reply := &PageReply{Next: req.After, Alone: r.core.Activity.Idle()}
	if req.Packed && len(req.Keys) == 0 {
		reply.Packed = make([]byte, 0, limit*core.KeyCost)
	}
	selected := keyFilter(st.Placement, id, req.Which)
	// add appends a key to the page if the selection includes it.
	add := func(key []byte, held register.Front) {
		switch {
		case held.Accepted.IsZero() || string(key) == core.VoteKey || !selected(key):
		case req.Packed:
			reply.Packed = antientropy.AppendNote(reply.Packed, key, held.Accepted, !held.IsTombstone())
		default:
			reply.Copies = append(reply.Copies, antientropy.Note{Key: string(key), Time: held.Accepted.Time, Node: held.Accepted.Node, Live: !held.IsTombstone()})
		}
	}
	addCell := func(key string, cell *register.Cell) {
		if req.Which == SelectShared {
			cell = r.fencing.Vouched(cell)
		}
		add([]byte(key), cell.Front())
	}
	addRow := func(row *store.Row) error {
		if !row.Tagged {
			add(row.Key, row.Front)
			return nil
		}
		cell, err := row.Cell()
		if err == nil {
			addCell(string(row.Key), &cell)
		}
		return err
	}
	switch reply.Scanned = uint64(len(req.Keys)); {
	case len(req.Keys) > maxPageLimit:
		err = fmt.Errorf("page request has %d keys; the limit is %d", len(req.Keys), maxPageLimit)
	case len(req.Keys) > 0 && req.Which == SelectShared:
		err = r.core.Store.PickHeads(ctx, req.Keys, func(_ int, row *store.Row) error { return addRow(row) })
	case len(req.Keys) > 0:
		err = r.loadKeys(ctx, req.Keys, addCell)
	default:
		var page store.Skimmed
		heads := req.Which != SelectAll // verify checks the cells themselves
		page, err = r.core.Store.Skim(ctx, store.SkimOptions{After: req.After, UpTo: req.UpTo, Limit: limit, Internal: true, Heads: heads}, addRow)
		if reply.More, reply.Scanned = page.More, uint64(page.Looked); page.Looked > 0 {
			reply.Next = page.Next
		}
	}
	if err != nil {
		return nil, &mesh.RemoteError{Code: core.CodeStore, Message: err.Error()}
	}
	if !reply.More {
		for _, d := range r.replica.Drivers() {
			d.ApplyAndWait(func(shard *register.Shard, _ register.Now) { reply.Bound = max(reply.Bound, shard.Bound()) })
		}
	}
	if req.After == "" || !reply.More {
		reply.Fences = r.fencing.EncodeTable()
	}
	if req.Which == SelectNew && req.After == "" { // Stats is expensive: it reads the properties of every table
		if stats, err := r.core.Store.Stats(); err == nil {
			reply.Total = stats.Cells
		}
	}
	// If the epoch changed while the page was being read, the page is valid for neither epoch.
	if _, err := r.core.RequireOwner(req.Epoch); err != nil && barrier.Holds(barrier.EpochAfterRead) {
		return nil, err
	}
	return reply, nil
}

// keyFilter returns a predicate for the keys that belong in a page for member. If the member owns all keys,
// the predicate does not allocate a string for each key.
func keyFilter(p *ring.Placement, member ring.ID, w Selection) func(key []byte) bool {
	conf := p.Configuration()
	switch {
	case w == SelectNew && !(conf.New.FullyReplicated() && conf.New.Has(member)):
		return func(key []byte) bool { return p.OwnsNew(member, string(key)) }
	case w == SelectShared && !p.OwnsAll(member.Node()):
		return func(key []byte) bool { return p.Owns(member, string(key)) }
	}
	return func([]byte) bool { return true }
}

// loadKeys calls f for each of the keys that this member has a cell for.
func (r *Repairer) loadKeys(ctx context.Context, keys []string, f func(key string, cell *register.Cell)) error {
	for _, key := range keys {
		cell, ok, err := r.core.Store.Load(key)
		if err != nil {
			return err
		}
		if ok {
			f(key, &cell)
		}
	}
	return r.core.AwaitDurable(ctx)
}

// IdleLanes is how many requests for cells a copying member has in flight while the members are idle or
// far apart.
const IdleLanes = 8

// CellsRequest asks a member for complete cells.
type CellsRequest struct {
	//lint:ignore U1000 read by the codec
	_struct bool `codec:",toarray"`

	Epoch uint64
	Keys  []string
	// Much asks for as many cells as fit in idleReplyBytes, and for none if the first exceeds laneBytes.
	Much bool
}

// CellsReply holds the cells of a prefix of the requested keys, as many as fit. A missing cell is empty.
type CellsReply struct {
	//lint:ignore U1000 read by the codec
	_struct bool `codec:",toarray"`

	Cells  [][]byte
	Fences fencing.Table
}

// busyReplyBytes limits the cells in one CellsReply, although the first is always included. It is small so
// that other requests do not queue behind the reply. idleReplyBytes applies while the members are idle.
// Replies of laneBytes on all lanes still fit in the mesh's queue for a peer, which drops messages that do
// not fit.
const (
	busyReplyBytes = 64 << 10
	idleReplyBytes = 1 << 20
	laneBytes      = 12 << 20 / IdleLanes
)

func (r *Repairer) onCells(ctx context.Context, req *CellsRequest) (*CellsReply, error) {
	if _, err := r.core.RequireOwner(req.Epoch); err != nil {
		return nil, err
	}
	if len(req.Keys) > MaxCells {
		return nil, fmt.Errorf("cells request has %d keys; the limit is %d", len(req.Keys), MaxCells)
	}
	budget, maxFirst := busyReplyBytes, math.MaxInt
	if req.Much {
		budget, maxFirst = idleReplyBytes, laneBytes
	}
	cells, err := r.loadCells(ctx, req.Keys, budget, maxFirst)
	if err != nil {
		return nil, &mesh.RemoteError{Code: core.CodeStore, Message: err.Error()}
	}
	reply := &CellsReply{Cells: cells}
	for i, b := range cells {
		if front, err := register.DecodeFront(b); err != nil || !front.Tagged {
			continue // missing, or nothing to clean
		}
		cell, err := register.DecodeCell(b)
		if err != nil {
			return nil, &mesh.RemoteError{Code: core.CodeStore, Message: err.Error()}
		}
		d := r.replica.Driver(req.Keys[i])
		d.ApplyAndWait(func(shard *register.Shard, _ register.Now) { shard.Clean(&cell.Value) })
		cells[i] = register.AppendCell(nil, &cell)
	}
	reply.Fences = r.fencing.EncodeTable()
	return reply, nil
}

// loadCells returns the encoded, durable cells of a prefix of keys: as many as fit in budget bytes. It
// includes the first cell regardless of the budget, unless that cell exceeds maxFirst.
func (r *Repairer) loadCells(ctx context.Context, keys []string, budget, maxFirst int) ([][]byte, error) {
	cells := make([][]byte, len(keys))
	var buf []byte // shared by the next cells, which are probably of similar size
	err := r.core.Store.Pick(ctx, keys, func(i int, row *store.Row) error {
		if budget -= row.Size(); budget < 0 && (i > 0 || row.Size() > maxFirst) {
			cells = cells[:i]
			return store.ErrFull
		}
		size := row.Size()
		if size > len(buf) {
			buf = make([]byte, size+min(size*(len(keys)-i-1), max(budget, 0), busyReplyBytes))
		}
		cells[i], buf = buf[:size:size], buf[size:]
		copy(cells[i], row.Bytes())
		return nil
	})
	return cells, err
}
