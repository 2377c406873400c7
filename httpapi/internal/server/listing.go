package server

import (
	"context"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/wire"
	"github.com/chord-plugin/chord-plugin/internal/admission"
)

const (
	// maxListItems limits the keys or folded names of a listing in memory, and maxListBytes the total size
	// of its names and values. A larger listing is streamed or rejected, and a page ends at these limits.
	maxListItems = 1 << 20
	maxListBytes = 64 << 20
	// maxListings is how many potentially large listings run at once, because the ring needs several times
	// their size in memory. Each holds its slot until the response has been sent.
	maxListings = 4
	// A listing of up to maxListBytes/smallListing bytes needs no such slot while it is sent, and one of up to
	// maxListBytes/tinyListing bytes needs none at all. The node's limit on running calls bounds those.
	smallListing = 16
	tinyListing  = 64
)

// A lister is a backend or a transaction.
type lister interface {
	List(ctx context.Context, q backend.ListQuery) (*backend.ListResult, error)
}

// stopsAtBytes reports whether from stops reading at ListQuery.Bytes. A transaction reads as many items as the query's
// Limit allows, and only then truncates the result.
func stopsAtBytes(from lister) bool {
	_, inTx := from.(backend.Tx)
	return !inTx
}

// pageBytes returns the maximum size of a response to q.
func (h *Handler) pageBytes(q backend.ListQuery) int {
	if q.Bytes > 0 {
		return min(q.Bytes, h.maxBytes)
	}
	return h.maxBytes
}

// listPage lists q within the limits on one response.
func (h *Handler) listPage(ctx context.Context, from lister, q backend.ListQuery) (*backend.ListResult, error) {
	if callerOf(ctx).blind {
		return from.List(ctx, q) // aclBackend responds without calling the backend.
	}
	all := q.Limit <= 0 || q.Limit > h.maxItems
	if all {
		q.Limit = h.maxItems
	}
	bytes := h.pageBytes(q)
	all = all && bytes != q.Bytes // A caller that limits the size expects a page.
	page, err := h.listWithSlot(ctx, from, q, bytes, all)
	if err != nil {
		return nil, wire.ClassifyError(err, q.Prefix, false)
	}
	if all && page.More {
		return nil, backend.Errorf(backend.TooLarge, q.Prefix, "the prefix has more than %d names, or more than %d bytes of names and values; use a narrower one, page with /v1/chord/list, or use chord-plugin export", h.maxItems, h.maxBytes)
	}
	return page, nil
}

// listWithSlot lists up to the given number of bytes of q while it holds a listing slot. If no slot is
// free, it first tries a tiny listing, and waits for a slot only if that is
// incomplete.
func (h *Handler) listWithSlot(ctx context.Context, from lister, q backend.ListQuery, bytes int, all bool) (*backend.ListResult, error) {
	select {
	case h.listings <- struct{}{}:
	default:
		page, err := h.listTiny(ctx, from, q)
		if err != nil || !page.More || len(page.Items) == q.Limit {
			return page, err
		}
		if err := h.acquireListingSlot(ctx, q.Prefix); err != nil {
			return nil, err
		}
	}
	page, err := h.listMeasured(ctx, from, q, bytes, all)
	if err != nil {
		h.releaseListingSlot()
		return nil, err
	}
	n, size := countFitting(page, bytes)
	if n < len(page.Items) { // The data has grown. A page has at least one item.
		page.Items, page.More = page.Items[:max(1, n)], true
	}
	if size > h.maxBytes/smallListing && !(all && page.More) { // An incomplete result is discarded if all was requested.
		context.AfterFunc(ctx, h.releaseListingSlot) // at the end of the request
	} else {
		h.releaseListingSlot()
	}
	return page, nil
}

// acquireListingSlot waits for one of the slots for large listings.
func (h *Handler) acquireListingSlot(ctx context.Context, prefix string) error {
	select {
	case h.listings <- struct{}{}:
		return nil
	case <-ctx.Done():
		return backend.Errorf(backend.NotReady, prefix, "%d large listings are running, and this one timed out waiting for a slot; try again, or use a narrower prefix", maxListings)
	}
}

// releaseListingSlot releases a slot that a large listing held.
func (h *Handler) releaseListingSlot() { <-h.listings }

// listTiny lists as much of q as needs no slot.
func (h *Handler) listTiny(ctx context.Context, from lister, q backend.ListQuery) (*backend.ListResult, error) {
	if !stopsAtBytes(from) {
		return h.listFirstChunk(ctx, from, q, h.maxBytes/smallListing) // Its items are rarely of the maximum size.
	}
	tiny, needsSlot := h.maxBytes/tinyListing, false
	ctx = admission.WithMeter(ctx, func(bytes int) error {
		if bytes <= tiny {
			return nil
		}
		needsSlot = true // The first item alone is too large.
		return errNoRoom
	})
	page, err := listBounded(ctx, from, q, h.limits(), min(tiny, h.pageBytes(q)))
	if needsSlot {
		return &backend.ListResult{More: true}, nil
	}
	return page, err
}

// listFirstChunk lists as many items of q as are certain to fit into the given number of bytes.
func (h *Handler) listFirstChunk(ctx context.Context, from lister, q backend.ListQuery, bytes int) (*backend.ListResult, error) {
	return from.List(ctx, limitToBytes(q, h.limits(), bytes))
}

// limitToBytes lowers q.Limit so that the result fits into the given number of bytes even if every item has
// the maximum size.
func limitToBytes(q backend.ListQuery, limits backend.Limits, bytes int) backend.ListQuery {
	largest := limits.MaxKeySize
	if q.Values {
		largest += limits.MaxValueSize
	}
	if fit := max(1, bytes/largest); q.Limit <= 0 || q.Limit > fit {
		q.Limit = fit
	}
	return q
}

// listMeasured lists up to the given number of bytes of q.
//
// A listing reflects one point in time and arrives in one piece. In a transaction,
// listMeasured first measures a listing that may be too large, chunk by chunk. If it is too large, the
// result ends before the limit or, if all is set, has no items and only More.
func (h *Handler) listMeasured(ctx context.Context, from lister, q backend.ListQuery, bytes int, all bool) (*backend.ListResult, error) {
	if stopsAtBytes(from) {
		return listBounded(ctx, from, q, h.limits(), bytes)
	}
	part, err := h.listFirstChunk(ctx, from, q, bytes)
	if err != nil || !part.More || len(part.Items) == q.Limit {
		return part, err
	}
	next, measured, left := q, 0, bytes
	for {
		n, size := countFitting(part, left)
		measured, left = measured+n, left-size
		if n < len(part.Items) {
			if all {
				return &backend.ListResult{More: true}, nil
			}
			q.Limit = max(1, measured)
			break
		}
		if !part.More || n == 0 || measured >= q.Limit {
			break
		}
		next.After, next.Limit = part.Items[n-1].Name, min(measured, q.Limit-measured)
		if part, err = from.List(ctx, next); err != nil {
			return nil, err
		}
	}
	return from.List(ctx, q)
}

// countFitting returns how many leading items of a page fit into the given number of bytes, and their size.
func countFitting(page *backend.ListResult, bytes int) (n, size int) {
	for _, it := range page.Items {
		more := it.Size()
		if size+more > bytes {
			break
		}
		n, size = n+1, size+more
	}
	return n, size
}
