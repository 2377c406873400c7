package feed

import (
	"context"
	"slices"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	protocol "github.com/chord-plugin/chord-plugin/chord/internal/protocol/feed"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
)

// The logs vouch for a member's own copies only if they were read to their ends. For a caller that is behind, and at a
// node without those copies, one scan of the reported keys takes the place of a read for each.

const (
	// minScanKeys is the number of keys from which a scan is cheaper than the caller's concurrent reads.
	minScanKeys = 32
	// maxScans limits the scans of one node, each of which holds a page of every member. A further call leaves the
	// reads to its caller, which puts them through admission control.
	maxScans = 8
)

// entries returns the entries of the reported keys, up to MaxChangedBytes. It leaves out any that it cannot get
// cheaply, or at all. The caller reads those, and then learns the reason.
func (f *Feed) entries(ctx context.Context, prefix string, res *protocol.Result, keys []string) map[string]*backend.Entry {
	set := &entrySet{byKey: make(map[string]*backend.Entry, len(keys))}
	if f.core.Store != nil {
		f.addOwn(set, res, keys)
	}
	if !set.isFull() && len(keys)-len(set.byKey) >= minScanKeys {
		f.addScanned(ctx, set, prefix, slices.DeleteFunc(slices.Clone(keys), set.has))
	}
	return set.byKey
}

// addOwn adds this member's copies of those keys for which a result vouches.
func (f *Feed) addOwn(set *entrySet, res *protocol.Result, keys []string) {
	for _, key := range keys {
		if set.isFull() {
			return
		}
		if !res.Agreed(key) {
			continue
		}
		cell, found, err := f.core.Store.Load(key)
		if err != nil || !found {
			continue
		}
		if v, ok := res.Value(key, &cell); ok {
			set.add(key, core.ToEntry(key, v))
		}
	}
}

// addScanned adds those of the keys that one page of a scan covers.
func (f *Feed) addScanned(ctx context.Context, set *entrySet, prefix string, keys []string) {
	if !f.scans.TryAcquire(1) {
		return
	}
	defer f.scans.Release(1)
	page, err := f.list.ScanPage(ctx, prefix, keys)
	if err != nil {
		return
	}
	values := make(map[string]*register.Value, len(page.Keys))
	for i := range page.Keys {
		values[page.Keys[i].Key] = &page.Keys[i].Value
	}
	for _, key := range keys {
		if set.isFull() || page.More && key > page.UpTo {
			return
		}
		switch v := values[key]; {
		case v == nil:
			set.add(key, nil)
		case v.Intent == nil && v.Holder() == "": // Otherwise a transaction or a session decides what hosts see.
			set.add(key, core.ToEntryCopy(key, v))
		}
	}
}

// An entrySet collects the entries of one result.
type entrySet struct {
	byKey map[string]*backend.Entry
	// offered is the size of the values that were added or did not fit.
	offered int
}

func (s *entrySet) add(key string, e *backend.Entry) {
	if e != nil {
		s.offered += len(e.Value)
	}
	if !s.isFull() {
		s.byKey[key] = e
	}
}

func (s *entrySet) has(key string) bool {
	_, ok := s.byKey[key]
	return ok
}

func (s *entrySet) isFull() bool { return s.offered > backend.MaxChangedBytes }
