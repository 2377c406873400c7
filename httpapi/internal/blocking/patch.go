package blocking

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/chord-plugin/chord-plugin/backend"
)

// Listing very many keys for each change would be most of a watcher's cost, so the follower of a large view reads only
// the reported keys, and patches its listing.
//
// Separate reads do not show one instant. The state need not, because the feed reports whatever it lacks, but the
// response must. A patch that alters the response is therefore confirmed in one of two ways:
//
//   - The next call of the feed reports nothing that alters it again. It then shows the instant at which that call began.
//   - If the response is a short list of folded names, a folded listing has the same ones.

const (
	// minPatched is the number of keys from which a patch is worth its additional round trips.
	minPatched = 4096
	// rereadRatio is how many keys can be listed for the cost of reading one.
	rereadRatio = 128
	// rereadWorkers is how many keys are read at once, and maxRereadBytes limits the values that a pass reads.
	rereadWorkers  = 8
	maxRereadBytes = 8 << 20
	// maxPasses is how often one update reads the feed and its keys while the response keeps changing.
	maxPasses = 4
	// shortRatio is how many keys a response must have for each of its names to count as short.
	shortRatio = 4
)

// errNotPatched means that the view must be listed.
var errNotPatched = errors.New("the listing cannot be patched")

// maxRereads returns how many changed keys l can be patched with. l may be nil.
func (l *Listing) maxRereads() int {
	if l == nil || l.all == nil {
		return 0
	}
	return len(l.all.Items) / rereadRatio
}

// isShort reports whether listing the body of l costs much less than listing all its keys.
func (l *Listing) isShort() bool { return len(l.Body.Items)*shortRatio <= len(l.all.Items) }

// A pace compares the time of a listing with that of a patch. Over a distance, a listing can take fewer round trips.
type pace struct {
	// listing is the time that the last listing took, and listed is when it ended.
	listing time.Duration
	listed  time.Time
	// failedPass is the time of the last pass that a change has voided, or 0 if a patch has succeeded since.
	failedPass time.Duration
}

// allowsAnotherPass reports whether all passes together would be faster than a listing.
func (p *pace) allowsAnotherPass() bool { return p.failedPass*maxPasses <= p.listing }

// allowsPatch reports whether a patch is cheap enough to try, or the view has been quiet for long enough.
func (p *pace) allowsPatch() bool {
	return p.allowsAnotherPass() || time.Since(p.listed) > p.failedPass*maxPasses
}

// patch is like read, but starts from kept. It fails with errNotPatched if the view must be listed.
func (f *follower) patch(ctx context.Context, verify bool) (l *Listing, listed bool, err error) {
	short := f.kept.isShort()
	if verify && !short {
		return nil, false, errNotPatched
	}
	began := time.Now()
	p := &patch{query: f.view.Query, all: f.kept.all, deleted: map[string]uint64{}}
	for pass := range maxPasses {
		passBegan := time.Now()
		altered, err := p.catchUp(ctx, &f.reader, f.source)
		if err != nil {
			return nil, false, err
		}
		confirmed := !altered
		verify = verify || (altered && short)
		if verify {
			folded, err := f.source.List(ctx, p.query)
			if err != nil {
				return nil, false, err
			}
			confirmed = sameNames(folded.Items, foldNames(p.all, p.query).Items)
		}
		if confirmed {
			f.pace.failedPass = 0
			return p.listing(f.kept, began), verify, nil
		}
		if pass == 0 && !verify {
			continue // Only the next pass can confirm this one.
		}
		f.pace.failedPass = time.Since(passBegan)
		if !f.pace.allowsAnotherPass() {
			break
		}
	}
	return nil, false, errNotPatched
}

// A patch is the state of one attempt to bring a listing up to date.
type patch struct {
	query backend.ListQuery
	// all holds the unfolded keys. It is replaced, never modified.
	all *backend.ListResult
	// deleted holds the index of the deletion for each key that has been found missing.
	deleted map[string]uint64
}

// catchUp applies the changes that the feed reports, and returns whether they may have altered the response.
func (p *patch) catchUp(ctx context.Context, reader *feedReader, source Source) (altered bool, err error) {
	keys, ok, err := reader.takeKeys(ctx)
	switch {
	case err != nil:
		return false, err
	case !ok:
		return false, errNotPatched
	case len(keys) == 0:
		return false, nil
	}
	found, err := readKeys(ctx, source, keys, p.query.Values)
	if err != nil {
		return false, err
	}
	altered = slices.ContainsFunc(found, p.alters)
	p.merge(found)
	if !source.Fits(p.all) {
		return false, errNotPatched // The listing fails with the right error.
	}
	return altered, nil
}

// alters reports whether the response may have differed in a key at any time since the key was last read.
func (p *patch) alters(k keyRead) bool {
	at, existed := findItem(p.all.Items, k.item.Name)
	modified := ModifyIndex(&k.item)
	if !k.exists {
		deleted, wasMissing := p.deleted[k.item.Name]
		return existed || !wasMissing || deleted != modified
	}
	if !existed {
		return true
	}
	known := ModifyIndex(&p.all.Items[at])
	if p.query.Values {
		return modified != known
	}
	return k.created > known
}

// merge applies the keys that were read, which are in order.
func (p *patch) merge(found []keyRead) {
	rest := p.all.Items
	next := &backend.ListResult{Index: p.all.Index, Items: make([]backend.ListItem, 0, len(rest)+len(found))}
	for _, k := range found {
		at, existed := findItem(rest, k.item.Name)
		next.Items = append(next.Items, rest[:at]...)
		rest = rest[at:]
		if existed {
			rest = rest[1:]
		}
		if k.exists {
			next.Items = append(next.Items, k.item)
		} else {
			p.deleted[k.item.Name] = k.item.Index
		}
		next.Index = max(next.Index, ModifyIndex(&k.item))
	}
	next.Items = append(next.Items, rest...)
	p.all = next
}

// listing returns the result of a patch of kept.
func (p *patch) listing(kept *Listing, began time.Time) *Listing {
	if p.all == kept.all {
		return kept.confirmedAt(began)
	}
	l := newListing(p.all, p.query, began)
	if l.State.Hash == kept.State.Hash || (!p.query.Values && sameNames(l.Body.Items, kept.Body.Items)) {
		l.Body = kept.Body // It may have been encoded already.
	}
	return l
}

// A keyRead is what a read has found of one key.
type keyRead struct {
	// item is the key as a listing has it. For a missing key, it has the index of the deletion.
	item    backend.ListItem
	exists  bool
	created uint64
}

func readKeys(ctx context.Context, source Source, keys []string, values bool) ([]keyRead, error) {
	found := make([]keyRead, len(keys))
	var bytes atomic.Int64
	reads, ctx := errgroup.WithContext(ctx)
	reads.SetLimit(rereadWorkers)
	for i, key := range keys {
		reads.Go(func() error {
			e, deleted, err := source.Get(ctx, key)
			switch {
			case err != nil:
				return err
			case e == nil:
				found[i] = keyRead{item: backend.ListItem{Name: key, Index: deleted}}
			case values:
				found[i] = keyRead{item: backend.ListItem{Name: key, Entry: e}, exists: true, created: e.CreateIndex}
			default:
				found[i] = keyRead{item: backend.ListItem{Name: key, Index: e.ModifyIndex}, exists: true, created: e.CreateIndex}
			}
			total := bytes.Add(int64(found[i].item.Size()))
			if total > maxRereadBytes {
				return errNotPatched
			}
			return nil
		})
	}
	return found, reads.Wait()
}

func findItem(items []backend.ListItem, name string) (at int, ok bool) {
	return slices.BinarySearchFunc(items, name, func(it backend.ListItem, name string) int {
		return strings.Compare(it.Name, name)
	})
}
