package blocking

import (
	"context"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/chord-plugin/chord-plugin/backend"
)

// A response of names can be short, or stay the same, while its state covers very many keys. Listing them all for each
// change would then be most of the work, so a follower reads only the reported keys, and patches its listing.
//
// Separate reads do not show one instant. The state need not, because the feed reports whatever it lacks. The names
// must, so a folded listing confirms them if a key may have been created or deleted.

const (
	// minPatched is the number of keys from which a patch is worth its additional round trips.
	minPatched = 4096
	// rereadRatio is how many keys can be listed for the cost of reading one.
	rereadRatio = 128
	// rereadWorkers is how many keys are read at once.
	rereadWorkers = 8
	// maxPatches is how many patches one update tries while the names keep changing.
	maxPatches = 4
)

// maxRereads returns how many changed keys l can be patched with. l may be nil.
func (l *Listing) maxRereads() int {
	if l == nil || l.all == nil {
		return 0
	}
	return len(l.all.Items) / rereadRatio
}

// patch is like read, but starts from kept. It returns nil if the view must be listed.
func (f *follower) patch(ctx context.Context, verify bool) (l *Listing, listed bool, err error) {
	began, q := time.Now(), f.view.Query
	l = f.kept.confirmedAt(began)
	all := l.all
	for range maxPatches {
		keys, ok, err := f.reader.takeKeys(ctx)
		if !ok {
			return nil, false, err
		}
		found, err := readKeys(ctx, f.source, keys)
		if err != nil {
			return nil, false, err
		}
		verify = verify || !existedThroughout(all, found)
		if verify && q.Separator == "" {
			break // Only a listing of all keys could confirm the names.
		}
		if len(found) > 0 {
			all = merge(all, found)
			l = newListing(all, q, began)
		}
		if verify {
			folded, err := f.source.List(ctx, q)
			if err != nil {
				return nil, false, err
			}
			if !sameNames(folded.Items, l.Body.Items) {
				continue
			}
		}
		if len(found) > 0 && sameNames(l.Body.Items, f.kept.Body.Items) {
			l.Body = f.kept.Body // It may have been encoded already.
		}
		return l, verify, nil
	}
	return nil, false, nil
}

// A keyRead is what a read has found of one key.
type keyRead struct {
	name   string
	exists bool
	// modified is the index of the last write or of the deletion.
	created, modified uint64
}

func readKeys(ctx context.Context, source Source, keys []string) ([]keyRead, error) {
	found := make([]keyRead, len(keys))
	reads, ctx := errgroup.WithContext(ctx)
	reads.SetLimit(rereadWorkers)
	for i, key := range keys {
		reads.Go(func() error {
			e, deleted, err := source.Get(ctx, key)
			found[i] = keyRead{name: key, modified: deleted}
			if e != nil {
				found[i] = keyRead{name: key, exists: true, created: e.CreateIndex, modified: e.ModifyIndex}
			}
			return err
		})
	}
	return found, reads.Wait()
}

func findItem(items []backend.ListItem, name string) (at int, ok bool) {
	return slices.BinarySearchFunc(items, name, func(it backend.ListItem, name string) int {
		return strings.Compare(it.Name, name)
	})
}

// existedThroughout reports whether each key that was read is in all, and has not been deleted since.
func existedThroughout(all *backend.ListResult, found []keyRead) bool {
	for _, k := range found {
		at, existed := findItem(all.Items, k.name)
		if !existed || !k.exists || k.created > all.Items[at].Index {
			return false
		}
	}
	return true
}

// merge returns a copy of all with the keys that were read, which are in order.
func merge(all *backend.ListResult, found []keyRead) *backend.ListResult {
	next := &backend.ListResult{Index: all.Index, Items: make([]backend.ListItem, 0, len(all.Items)+len(found))}
	rest := all.Items
	for _, k := range found {
		at, existed := findItem(rest, k.name)
		next.Items = append(next.Items, rest[:at]...)
		rest = rest[at:]
		if existed {
			rest = rest[1:]
		}
		if k.exists {
			next.Items = append(next.Items, backend.ListItem{Name: k.name, Index: k.modified})
		}
		next.Index = max(next.Index, k.modified)
	}
	next.Items = append(next.Items, rest...)
	return next
}
