package blocking

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/chord-plugin/chord-plugin/backend"
)

// The feed may report a key that has not changed, so a mirror reads each reported key and compares it with its
// copy. A response must show one instant, which separate reads do not. But if a complete call of the feed after
// them reports nothing new, the copy is what the backend held when that call began.
//
// The exception is the end of a session, which releases or deletes all its keys at once, before the feed reports
// them. So a new body of entries comes from a listing if one of them is locked. Names do not show locks, so a new
// body of names always comes from a listing, or is confirmed by one. With a separator that listing is the folded
// one, which is short.

const (
	// A mirror reads up to minRereads reported keys one by one, or one in rereadRatio of its keys if that is
	// more. Beyond that, a listing is cheaper.
	minRereads  = 32
	rereadRatio = 128
	// maxRereadBytes limits the values that a mirror reads one by one at a time.
	maxRereadBytes = 4 << 20
	// rereadWorkers is how many of those reads run at once.
	rereadWorkers = 8
	// maxPasses is how often one update polls the feed for changes that were made while it was reading.
	maxPasses = 4
	// maxSkippedPages is how many results of the feed a mirror skips before it lists the keys.
	maxSkippedPages = 64
	// itemOverhead and entryOverhead estimate the memory of a listed key and of its entry, in bytes, apart
	// from the name and the value.
	itemOverhead  = 64
	entryOverhead = 128
)

var errManyBytes = errors.New("the changed values exceed maxRereadBytes")

// A mirror keeps a copy of the keys of one view up to date. It is not safe for concurrent use.
type mirror struct {
	feed   backend.ChangeFeed
	query  backend.ListQuery
	source Source

	// cursor is empty before the first call of the feed, and after the feed has rejected it.
	cursor backend.Cursor
	// more is set if the last result of the feed was incomplete.
	more bool
	// keys holds all keys, unfolded. It is nil if the next update must list them. Its items are never
	// modified, because bodies share them.
	keys *backend.ListResult
	// reported holds the keys that the feed has reported and that have not been read since.
	reported map[string]struct{}
	// listing is the result of the last update. It is set whenever keys is.
	listing *Listing
	// modified is set if keys has changed since listing was made.
	modified bool
	// size estimates the memory of keys, of listing and of its encoded body, in bytes.
	size int
	// locked is set if a session holds one of the entries of listing.
	locked bool
}

// drop discards the copy, so that the next update lists the keys.
func (m *mirror) drop() { m.keys, m.reported, m.listing, m.size = nil, nil, nil, 0 }

// poll calls the feed once. It reports whether a key of the view may have changed.
func (m *mirror) poll(ctx context.Context, wait time.Duration) (changed bool, err error) {
	res, err := m.feed.Changes(ctx, backend.ChangesQuery{Prefix: m.source.FeedPrefix, Cursor: m.cursor, Wait: wait})
	if code := backend.CodeOf(err); m.cursor != "" && (code == backend.TooOld || code == backend.Invalid) {
		m.cursor, m.more = "", false
		m.drop()
		return true, nil
	}
	if err != nil {
		return false, err
	}
	m.cursor, m.more = res.Cursor, res.More
	for _, key := range res.Keys {
		if m.source.Visible(key) {
			changed = true
			m.report(key)
		}
	}
	return changed, nil
}

func (m *mirror) report(key string) {
	if m.keys == nil {
		return
	}
	if m.reported == nil {
		m.reported = map[string]struct{}{}
	}
	if m.reported[key] = struct{}{}; len(m.reported) > max(minRereads, len(m.keys.Items)/rereadRatio) {
		m.drop()
	}
}

// update returns a listing that includes every change made before the call. If verify is set, it does not rely
// on the feed alone, but confirms the body with a listing. listed reports whether it has done that.
func (m *mirror) update(ctx context.Context, verify bool) (l *Listing, listed bool, err error) {
	began := time.Now()
	for pass := 0; pass < maxPasses && m.keys != nil; pass++ {
		if verify && m.query.Separator == "" {
			break
		}
		if l, err = m.catchUp(ctx, began); err != nil {
			return nil, false, err
		}
		if l == nil {
			break
		}
		listed = verify || m.modified && !m.query.Values && !sameNames(l.Body.Items, m.listing.Body.Items)
		if listed {
			folded, err := m.source.List(ctx, m.query)
			if err != nil {
				return nil, false, err
			}
			if !sameNames(l.Body.Items, folded.Items) {
				verify = true
				continue // A key changed in between.
			}
		}
		m.keep(l)
		return l, listed, nil
	}
	l, err = m.relist(ctx, began)
	return l, true, err
}

// catchUp applies the feed to the copy and returns its listing. It returns nil if the keys must be listed.
func (m *mirror) catchUp(ctx context.Context, began time.Time) (*Listing, error) {
	for polls := 0; ; polls++ {
		same, err := m.reread(ctx)
		if err != nil || m.keys == nil {
			return nil, err
		}
		if polls > 0 && same {
			break
		}
		if polls == maxPasses {
			if m.modified && m.query.Values {
				return nil, nil // The keys change too often for separate reads.
			}
			break
		}
		for more := true; more && m.keys != nil; more = m.more {
			if _, err = m.poll(ctx, 0); err != nil {
				return nil, err
			}
		}
	}
	if m.modified {
		if !m.source.Fits(m.keys) {
			return nil, nil // The listing will fail with the right error.
		}
		return newListing(m.keys, m.query, began), nil
	}
	l := *m.listing
	l.State.Read, l.Shallow.Read = began, began
	return &l, nil
}

// reread reads the reported keys and applies them to the copy. It reports whether they have certainly been the
// same since they were last read. It drops the copy if a difference calls for a listing of all keys.
func (m *mirror) reread(ctx context.Context) (same bool, err error) {
	if len(m.reported) == 0 { // This includes a copy that has been dropped.
		return true, nil
	}
	names := slices.Sorted(maps.Keys(m.reported))
	items, err := m.readItems(ctx, names)
	if errors.Is(err, errManyBytes) {
		m.drop()
		return false, nil
	}
	if err != nil {
		return false, err
	}
	m.reported, same = nil, true
	var next *backend.ListResult
	rest := m.keys.Items
	for i, name := range names {
		at, existed := slices.BinarySearchFunc(rest, name, func(it backend.ListItem, name string) int { return strings.Compare(it.Name, name) })
		index := ModifyIndex(&items[i])
		exists := items[i].Name != ""
		if existed && exists && ModifyIndex(&rest[at]) == index {
			continue
		}
		same = false
		switch {
		case !existed && !exists:
			continue // It may have existed in between.
		case m.locked, isLocked(&items[i]), !m.query.Values && m.query.Separator == "" && existed != exists:
			m.drop()
			return false, nil
		case next == nil:
			next = &backend.ListResult{Index: m.keys.Index, Items: make([]backend.ListItem, 0, len(rest)+len(names))}
		}
		next.Items, rest = append(next.Items, rest[:at]...), rest[at:]
		if existed {
			rest = rest[1:]
		}
		if next.Index = max(next.Index, index); exists {
			next.Items = append(next.Items, items[i])
		}
	}
	if next != nil {
		next.Items = append(next.Items, rest...)
		m.keys, m.modified = next, true
	}
	return same, nil
}

func isLocked(it *backend.ListItem) bool { return it.Entry != nil && it.Entry.Session != "" }

// readItems returns the item of each key. That of a missing key has only the index of its deletion.
func (m *mirror) readItems(ctx context.Context, keys []string) ([]backend.ListItem, error) {
	items := make([]backend.ListItem, len(keys))
	var size atomic.Int64
	reads, ctx := errgroup.WithContext(ctx)
	reads.SetLimit(rereadWorkers)
	for i, key := range keys {
		reads.Go(func() error {
			e, deleted, err := m.source.Get(ctx, key)
			if e != nil && m.query.Values {
				if size.Add(int64(len(e.Value))) > maxRereadBytes {
					return errManyBytes
				}
				items[i] = backend.ListItem{Name: key, Entry: e}
			} else if e != nil {
				items[i] = backend.ListItem{Name: key, Index: e.ModifyIndex}
			} else {
				items[i].Index = deleted
			}
			return err
		})
	}
	return items, reads.Wait()
}

// relist replaces the copy with a listing of all keys.
func (m *mirror) relist(ctx context.Context, began time.Time) (*Listing, error) {
	m.drop()
	// The feed covers only the changes after its first cursor. A backlog is skipped, or each page of it would
	// cause another listing.
	for pages := 0; m.cursor == "" || m.more && pages < maxSkippedPages; pages++ {
		if _, err := m.poll(ctx, 0); err != nil {
			return nil, err
		}
	}
	all, err := listAll(ctx, m.source.List, m.query)
	if err != nil {
		return nil, err
	}
	l := newListing(all, m.query, began)
	if !hasUnwantedValues(all, m.query) {
		m.keys, m.modified = all, true
		m.keep(l)
	}
	return l, nil
}

// keep makes l the listing of the copy.
func (m *mirror) keep(l *Listing) {
	if m.modified {
		if m.listing != nil && !m.query.Values && sameNames(l.Body.Items, m.listing.Body.Items) {
			l.Body = m.listing.Body // It may have been encoded already.
		}
		m.size, m.locked = 0, false
		for i := range m.keys.Items {
			it := &m.keys.Items[i]
			if m.size += 2 * (it.Size() + itemOverhead); it.Entry != nil {
				m.size += 2 * entryOverhead
			}
			m.locked = m.locked || isLocked(it)
		}
	}
	m.listing, m.modified = l, false
}
