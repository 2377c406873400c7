package list

import (
	"context"
	"math"
	"slices"

	"github.com/chord-plugin/chord-plugin/chord/internal/barrier"
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/listing"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/store"
	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/mesh"
)

const (
	// MaxPageBytes bounds the data in one page, so that it fits in a mesh frame.
	MaxPageBytes = 4 << 20
	// maxReadBytes bounds the data that a page with values passes over, including the values that other
	// owners send. A listing advances only as far as its shortest page, so whatever a member reads beyond
	// that is read again. A member that sends its even share of the values reaches both limits together.
	maxReadBytes = ring.MaxReplicas * MaxPageBytes
	// maxChanges is how many changed keys are worth sending. With more, the listing restarts.
	maxChanges = 4000
)

// OnScan answers another node's listing with a page of this member's cells, or with their checksum.
func (l *Lister) OnScan(ctx context.Context, req *listing.ScanRequest) (*listing.ScanReply, error) {
	l.core.Activity.RecordPrefix(req.Prefix)
	return answer(ctx, l, req.Epoch, req.Prefix, func(st *core.RingState) (*listing.ScanReply, error) {
		if req.Sums {
			return l.scanSum(ctx, st, req)
		}
		return l.scanPage(ctx, st, req, func(row *store.Row, whole bool) (listing.Cell, error) {
			c, err := row.Brief()
			return listing.Encode(string(row.Key), &c, whole), err
		})
	})
}

// scanSlab is how many cells are allocated at a time.
const scanSlab = 256

// scanLocal is OnScan for this node's own listings. It does not encode the cells.
func (l *Lister) scanLocal(ctx context.Context, req *listing.ScanRequest) (*listing.ScanReply, error) {
	l.core.Activity.RecordPrefix(req.Prefix)
	return answer(ctx, l, req.Epoch, req.Prefix, func(st *core.RingState) (*listing.ScanReply, error) {
		var slab []register.Cell
		sum := listing.NewChecksummer()
		reply, err := l.scanPage(ctx, st, req, func(row *store.Row, whole bool) (listing.Cell, error) {
			if req.Sums {
				sum.Add(row.Key, row.Accepted)
			}
			if !req.Values {
				if p, plain, err := row.Plain(); plain || err != nil {
					return listing.LocalPlainCell(string(row.Key), p), err
				}
			}
			c, err := row.Brief()
			if whole {
				c.Value.CloneData()
			}
			if len(slab) == cap(slab) {
				slab = make([]register.Cell, 0, scanSlab)
			}
			slab = append(slab, c)
			return listing.LocalCell(string(row.Key), &slab[len(slab)-1], whole), err
		})
		if err == nil && req.Sums {
			reply.Sum = sum.Sum(reply.More)
		}
		return reply, err
	})
}

// answer calls read once the open votes under prefix have closed, and returns its reply only if the node was in
// the request's epoch throughout. Every request that reads this member's cells or changes passes through it,
// including those of its own listings.
func answer[Reply any](ctx context.Context, l *Lister, epoch uint64, prefix string, read func(st *core.RingState) (*Reply, error)) (*Reply, error) {
	st, err := l.core.RequireOwner(epoch)
	if err != nil {
		return nil, err
	}
	if barrier.Holds(barrier.ListVotes) {
		if err := l.replica.AwaitVotes(ctx, epoch, prefix); err != nil {
			return nil, err
		}
	}
	reply, err := read(st)
	if err != nil {
		return nil, &mesh.RemoteError{Code: core.CodeStore, Message: err.Error()}
	}
	// If the epoch ended during the read, newer writes may have gone to other owners.
	if _, err := l.core.RequireOwner(epoch); err != nil && barrier.Holds(barrier.EpochAfterRead) {
		return nil, err
	}
	return reply, nil
}

// scanPage returns a page of cells, each produced from its row by convert.
func (l *Lister) scanPage(ctx context.Context, st *core.RingState, req *listing.ScanRequest, convert func(row *store.Row, whole bool) (listing.Cell, error)) (*listing.ScanReply, error) {
	reply := &listing.ScanReply{}
	page, err := l.skimPage(ctx, st, req, func(row *store.Row, whole bool) error {
		c, err := convert(row, whole)
		if n := len(reply.Cells); n == cap(reply.Cells) {
			reply.Cells = slices.Grow(reply.Cells, max(n, 16)) // append would copy long pages too often
		}
		reply.Cells = append(reply.Cells, c)
		return err
	})
	if err != nil {
		return nil, err
	}
	reply.More, reply.Counter = page.More, page.Counter
	return reply, nil
}

// scanSum returns the checksum of the page that scanLocal would return. The listing may use this member as
// its witness, so the page must be the member's durable state at one instant. A single Skim ensures that.
func (l *Lister) scanSum(ctx context.Context, st *core.RingState, req *listing.ScanRequest) (*listing.ScanReply, error) {
	sum := listing.NewChecksummer()
	page, err := l.skimPage(ctx, st, req, func(row *store.Row, _ bool) error {
		sum.Add(row.Key, row.Accepted)
		return nil
	})
	if err != nil {
		return nil, err
	}
	return &listing.ScanReply{Sum: sum.Sum(page.More), Counter: page.Counter, HadOpenVote: l.hadOpenVote(ctx, req, page)}, nil
}

// hadOpenVote reports whether a vote that wrote a key of the page may have been open while the page was read.
// Such a vote is either still open, or has since changed that key, so the two must be checked in this order.
func (l *Lister) hadOpenVote(ctx context.Context, req *listing.ScanRequest, page store.Skimmed) bool {
	if !l.replica.VotesQuiet(ctx, req.Epoch, req.Prefix) && barrier.Holds(barrier.WitnessVotes) {
		return true
	}
	keys, _, ok := l.core.Store.Changes(req.Prefix, req.After, page.Counter)
	return !ok || len(keys) > 0 && (!page.More || keys[0] <= page.Next)
}

// skimPage calls visit for each row of a page. The page ends before it exceeds the limit on cells or bytes,
// but holds at least one cell. whole is set if the cell's data is requested, and so counts toward the size.
func (l *Lister) skimPage(ctx context.Context, st *core.RingState, req *listing.ScanRequest, visit func(row *store.Row, whole bool) error) (store.Skimmed, error) {
	size, read, selector := 0, 0, listing.NewSelector(req)
	return l.core.Store.Skim(ctx, store.SkimOptions{Prefix: req.Prefix, After: req.After, Heads: !req.Values}, func(row *store.Row) error {
		switch selector.Next(row.Key, row.Front) {
		case listing.Omit:
			row.SkipTo(selector.Resume())
			return nil
		case listing.EndPage:
			return store.ErrFull
		}
		first := size == 0
		whole := req.Values && (req.Sums || listing.SendsData(st.Placement, l.core.ID.Node(), string(row.Key), req.Down))
		if size += len(row.Key); whole {
			size += row.Size()
		}
		if req.Values {
			read += row.Size()
		}
		if (size > MaxPageBytes || read > maxReadBytes) && !first {
			return store.ErrFull
		}
		return visit(row, whole)
	})
}

// OnChanges returns the cells that have changed since a scan, and pauses or resumes writers on request.
// The reply is not OK if the changes are too many or no longer known.
func (l *Lister) OnChanges(ctx context.Context, req *listing.ChangesRequest) (*listing.ChangesReply, error) {
	if req.Pause != 0 { // a client owns no keys, but has writers to pause
		l.replica.PauseWrites(req.PauseID, req.Prefix, req.Pause)
	}
	if req.Pause < 0 || req.Since == math.MaxUint64 {
		if _, err := l.core.RequireOwner(req.Epoch); err != nil {
			return nil, err
		}
		return &listing.ChangesReply{}, nil
	}
	return answer(ctx, l, req.Epoch, req.Prefix, func(*core.RingState) (*listing.ChangesReply, error) { return l.loadChanges(ctx, req) })
}

// loadChanges returns the changed cells, which are durable when it returns.
func (l *Lister) loadChanges(ctx context.Context, req *listing.ChangesRequest) (*listing.ChangesReply, error) {
	keys, counter, ok := l.core.Store.Changes(req.Prefix, req.After, req.Since)
	if !ok || len(keys) > maxChanges {
		return &listing.ChangesReply{}, nil
	}
	reply := &listing.ChangesReply{Counter: counter, OK: true}
	size := 0
	for _, key := range keys {
		cell, _, err := l.core.Store.Load(key)
		if err != nil {
			return nil, err
		}
		sc := listing.Encode(key, &cell, req.Values)
		if size += len(sc.Cell); size > MaxPageBytes {
			return &listing.ChangesReply{}, nil
		}
		reply.Cells = append(reply.Cells, sc)
	}
	if len(keys) > 0 {
		if err := l.core.AwaitDurable(ctx); err != nil {
			return nil, err
		}
	}
	return reply, nil
}
