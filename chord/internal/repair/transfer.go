package repair

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/time/rate"

	"github.com/chord-plugin/chord-plugin/chord/internal/barrier"
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/fencing"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/transfer"
	"github.com/chord-plugin/chord-plugin/chord/internal/replica"
	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/mesh"
)

// Any node that sees a difference may copy cells from one owner to another. The receiver accepts them only
// under the rule of register.Shard.Adopt, so safety does not depend on the sender's judgment.

const (
	// MaxCells is the maximum number of cells in one request. Each of them may cost a consensus round.
	MaxCells = 256
	// settleTimeout is how long a receiver waits for cells that conflict with a promise. It is shorter than
	// adoptTimeout, which bounds the whole call.
	settleTimeout = 5 * time.Second
	adoptTimeout  = 10 * time.Second
)

// AdoptRequest offers cells to an owner.
type AdoptRequest struct {
	//lint:ignore U1000 read by the codec
	_struct bool `codec:",toarray"`

	Epoch uint64
	Keys  []string
	Cells [][]byte
	// Fences is the fence table of the member that the cells come from.
	Fences fencing.Table
}

// AdoptReply holds the outcome for each cell. register.Done means that the cell is durable, or that the key
// was settled in another way.
type AdoptReply struct {
	//lint:ignore U1000 read by the codec
	_struct bool `codec:",toarray"`

	Outcomes []uint8
}

func (r *Repairer) onAdopt(ctx context.Context, req *AdoptRequest) (*AdoptReply, error) {
	st, err := r.core.RequireOwner(req.Epoch)
	if err != nil {
		return nil, err
	}
	if len(req.Keys) != len(req.Cells) || len(req.Keys) > MaxCells {
		return nil, fmt.Errorf("adopt request has %d cells for %d keys; the counts must match and be at most %d", len(req.Cells), len(req.Keys), MaxCells)
	}
	bytes := 0
	for _, cell := range req.Cells {
		bytes += len(cell)
	}
	if r.core.Store.Overloaded(bytes) {
		return nil, &mesh.RemoteError{Code: core.CodeNotReady, Message: "disk is overloaded"}
	}
	if barrier.Holds(barrier.RepairFences) {
		if err := r.fencing.MergeTable(req.Fences); err != nil {
			return nil, err
		}
	}
	outcomes, err := r.adoptEncoded(ctx, st, req.Keys, req.Cells)
	if err != nil {
		return nil, err
	}
	reply := &AdoptReply{Outcomes: make([]uint8, len(outcomes))}
	done := 0
	for i, o := range outcomes {
		reply.Outcomes[i] = uint8(o)
		if o == register.Done {
			done++
		}
	}
	r.countReceived(done)
	return reply, nil
}

// An adoption is the batch of cells offered to one shard.
type adoption struct {
	driver *replica.Driver
	// cells holds indexes into the slice of all offers. Their tokens are consecutive, starting at first.
	cells   []int
	first   uint64
	results <-chan register.Result
}

// AdoptCells offers other members' cells to this node's shards. Each shard gets its cells in one batch, so
// that they become one request to the store. AdoptCells waits until the cells are durable or otherwise
// settled, and cancels those that do not settle in time.
func (r *Repairer) AdoptCells(ctx context.Context, st *core.RingState, cells []transfer.Offer) ([]register.Outcome, error) {
	batches := make([]adoption, len(r.replica.Drivers()))
	for i := range cells {
		d := r.replica.Driver(cells[i].Key)
		a := &batches[d.Index()]
		a.driver, a.cells = d, append(a.cells, i)
	}
	batches = slices.DeleteFunc(batches, func(a adoption) bool { return a.driver == nil })
	for i := range batches {
		batches[i].begin(st.Placement.Configuration().Epoch, cells)
	}
	ctx, cancel := context.WithTimeout(ctx, r.core.ExtendForSyncs(settleTimeout, 1))
	defer cancel()
	defer context.AfterFunc(r.core.Context(), cancel)()
	outcomes := slices.Repeat([]register.Outcome{register.Unknown}, len(cells)) // a canceled cell may still be on disk
	for i := range batches {
		batches[i].wait(ctx, outcomes)
	}
	if err := r.core.Context().Err(); err != nil {
		return nil, err
	}
	return outcomes, nil
}

// begin hands the batch to the shard. A closed shard ignores it and reports no results.
func (a *adoption) begin(epoch uint64, cells []transfer.Offer) {
	d := a.driver
	a.first, a.results = d.BeginBatch(len(a.cells), func(shard *register.Shard, now register.Now, first uint64) {
		for i, at := range a.cells {
			if c, token := &cells[at], first+uint64(i); c.Chosen {
				shard.Learn(now, token, epoch, c.Key, c.Cell)
			} else {
				shard.Adopt(now, token, epoch, c.Key, c.Cell)
			}
		}
	})
}

// wait records the outcome of each cell. When ctx ends, it cancels the remaining ones.
func (a *adoption) wait(ctx context.Context, outcomes []register.Outcome) {
	note := func(res register.Result) { outcomes[a.cells[res.Token-a.first]] = res.Outcome }
	for range a.cells {
		select {
		case res := <-a.results:
			note(res)
			continue
		case <-ctx.Done():
		}
		a.driver.Apply(func(shard *register.Shard, now register.Now) {
			for i := range a.cells {
				shard.Cancel(now, a.first+uint64(i))
			}
		})
		for len(a.results) > 0 {
			note(<-a.results)
		}
		return
	}
}

// adoptEncoded decodes cells and passes them to AdoptCells. If the disk is full, it rejects those that
// would grow the data.
func (r *Repairer) adoptEncoded(ctx context.Context, st *core.RingState, keys []string, cells [][]byte) ([]register.Outcome, error) {
	offers, full := make([]transfer.Offer, 0, len(keys)), r.core.DiskFull()
	outcomes := make([]register.Outcome, len(keys))
	var offered []int
	for i, key := range keys {
		cell, err := register.DecodeCell(cells[i])
		if err != nil {
			return nil, fmt.Errorf("key %q: %w", key, err)
		}
		if full && r.replica.Grows(key, cell.Value.Size()) {
			outcomes[i] = register.Overloaded
		} else {
			offers, offered = append(offers, transfer.Offer{Key: key, Cell: cell}), append(offered, i)
		}
	}
	taken, err := r.AdoptCells(ctx, st, offers)
	for i, o := range taken {
		outcomes[offered[i]] = o
	}
	return outcomes, err
}

// ErrLargeCell means that a cell must be fetched on its own.
var ErrLargeCell = errors.New("cell is too large to fetch together with others")

// FetchCells requests the cells of a prefix of keys from a member, as many as fit in one reply. With large
// it asks for a large reply; see CellsRequest.Much. A missing cell is empty.
func (r *Repairer) FetchCells(ctx context.Context, epoch uint64, from ring.Node, keys []string, large bool) (*CellsReply, error) {
	ctx, cancel := context.WithTimeout(ctx, core.PageTimeout)
	defer cancel()
	var reply CellsReply
	if err := r.core.Mesh.Call(ctx, from, core.CallCells, &CellsRequest{Epoch: epoch, Keys: keys, Much: large}, &reply); err != nil {
		return nil, err
	}
	if large && len(reply.Cells) == 0 {
		return nil, ErrLargeCell
	}
	if len(reply.Cells) == 0 || len(reply.Cells) > len(keys) {
		return nil, fmt.Errorf("%s returned %d cells for %d keys", from, len(reply.Cells), len(keys))
	}
	return &reply, nil
}

// sendCells offers cells to a member and returns the outcome for each.
func (r *Repairer) sendCells(ctx context.Context, epoch uint64, to ring.Node, keys []string, cells [][]byte, fences fencing.Table) ([]register.Outcome, error) {
	ctx, cancel := context.WithTimeout(ctx, r.core.ExtendForSyncs(adoptTimeout, 1))
	defer cancel()
	var reply AdoptReply
	if err := r.core.Mesh.Call(ctx, to, core.CallAdopt, &AdoptRequest{Epoch: epoch, Keys: keys, Cells: cells, Fences: fences}, &reply); err != nil {
		return nil, err
	}
	if len(reply.Outcomes) != len(keys) {
		return nil, fmt.Errorf("%s returned %d outcomes for %d cells", to, len(reply.Outcomes), len(keys))
	}
	outcomes := make([]register.Outcome, len(keys))
	for i, o := range reply.Outcomes {
		outcomes[i] = register.Outcome(o)
	}
	return outcomes, nil
}

// CopyKeys copies the cells of keys from one owner to another, either of which may be this node. It returns
// the number copied, and the outcomes of the keys that were not settled.
func (r *Repairer) CopyKeys(ctx context.Context, epoch uint64, from, to ring.Node, keys []string, limit *rate.Limiter) (copied int, failed map[string]register.Outcome, err error) {
	failed = map[string]register.Outcome{}
	for len(keys) > 0 {
		fetched, err := r.FetchCells(ctx, epoch, from, keys[:min(len(keys), MaxCells)], false)
		if err != nil {
			return copied, failed, err
		}
		var present []string
		var cells [][]byte
		size := 0
		for i, b := range fetched.Cells {
			if size += core.KeyCost + len(keys[i]) + len(b); len(b) > 0 {
				present, cells = append(present, keys[i]), append(cells, b)
			}
		}
		if len(present) > 0 {
			outcomes, err := r.sendCells(ctx, epoch, to, present, cells, fetched.Fences)
			if err != nil {
				return copied, failed, err
			}
			for i, o := range outcomes {
				if o == register.Done {
					copied++
				} else {
					failed[present[i]] = o
				}
			}
		}
		if err := core.Throttle(ctx, limit, size); err != nil {
			return copied, failed, err
		}
		keys = keys[len(fetched.Cells):]
	}
	return copied, failed, nil
}
