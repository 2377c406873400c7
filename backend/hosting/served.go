package hosting

import (
	"context"
	"slices"
	"strings"

	"github.com/chord-plugin/chord-plugin/backend"
)

// An answer is what a host has learned about a key.
type answer int

const (
	gotNothing answer = iota // The key is missing.
	gotName                  // The key was in a listing.
	gotEntry
)

// invalidators returns the invalidator of each call to Follow.
func (s *Store) invalidators() []*invalidator {
	if all := s.followers.Load(); all != nil {
		return *all
	}
	return nil
}

// followed reports whether any host needs to know what it has read.
func (s *Store) followed() bool {
	return slices.ContainsFunc(s.invalidators(), func(v *invalidator) bool { return !v.ignored() })
}

// Reads tells Follow what the host gets from reads that began after a call to BeginReads. Follow names a key
// again if it has named it since then, because the host may be getting the older version.
//
// The methods of Store and Tx do that themselves, except for Snapshot. A caller needs Reads only when it answers
// from a Snapshot or from an entry that it read earlier.
//
// Deprecated: Answer every read through [Store] or a [Tx], which record what the host gets.
type Reads struct {
	s     *Store
	since uint64
}

// BeginReads marks the start of one or more reads.
//
// Deprecated: Answer every read through [Store] or a [Tx], which record what the host gets.
func (s *Store) BeginReads() Reads { return Reads{s, s.clock.Load()} }

func (r Reads) served(ctx context.Context, key string, got answer) {
	for _, v := range r.s.invalidators() {
		v.served(ctx, key, got, r.since)
	}
}

// ServedEntry records that the host gets e for key; e is nil if the key is missing.
//
// Deprecated: Use [Store.Get] or [Tx.Get], which record the entry.
func (r Reads) ServedEntry(ctx context.Context, key string, e *backend.Entry) {
	got := gotEntry
	if e == nil {
		got = gotNothing
	}
	r.served(ctx, key, got)
}

// ServedNames is ServedEntry for a listing, whose names are relative to prefix. Folders are skipped: they
// are not keys, and a host learns what is in one by listing it.
//
// Deprecated: Use [Store.List] or [Tx.List], which record the names.
func (r Reads) ServedNames(ctx context.Context, prefix string, names []string) {
	if !r.s.followed() {
		return
	}
	for _, name := range names {
		if !strings.HasSuffix(name, separator) {
			r.served(ctx, prefix+name, gotName)
		}
	}
}

// servedItems is ServedEntry for the items of a listing.
func (r Reads) servedItems(ctx context.Context, items []backend.ListItem) {
	if !r.s.followed() {
		return
	}
	for _, it := range items {
		if it.Entry != nil {
			r.ServedEntry(ctx, it.Name, it.Entry)
		} else if !it.Folded {
			r.ServedNames(ctx, "", []string{it.Name})
		}
	}
}
