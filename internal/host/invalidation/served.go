package invalidation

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

// Now marks the start of a read, for the argument since of the methods below. A key that has been named since then is
// named again, because the host may be getting the older version.
func (o *Observer) Now() uint64 {
	if o == nil {
		return 0
	}
	return o.clock.Load()
}

// followed reports whether any host needs to know what it has read.
func (o *Observer) followed() bool {
	return slices.ContainsFunc(o.invalidators(), func(v *invalidator) bool { return !v.ignored() })
}

func (o *Observer) served(ctx context.Context, since uint64, key string, got answer) {
	for _, v := range o.invalidators() {
		v.served(ctx, key, got, since)
	}
}

// Stored records that the host has put a key. Hosts cache what they write.
func (o *Observer) Stored(ctx context.Context, since uint64, key string) {
	o.served(ctx, since, key, gotEntry)
}

// ServedEntry records that the host gets e for key; e is nil if the key is missing.
func (o *Observer) ServedEntry(ctx context.Context, since uint64, key string, e *backend.Entry) {
	got := gotEntry
	if e == nil {
		got = gotNothing
	}
	o.served(ctx, since, key, got)
}

// ServedNames is ServedEntry for a listing, whose names are relative to prefix. It skips folders.
func (o *Observer) ServedNames(ctx context.Context, since uint64, prefix string, names []string) {
	if !o.followed() {
		return
	}
	for _, name := range names {
		if !strings.HasSuffix(name, "/") {
			o.served(ctx, since, prefix+name, gotName)
		}
	}
}

// ServedItems is ServedEntry for the items of a listing.
func (o *Observer) ServedItems(ctx context.Context, since uint64, items []backend.ListItem) {
	if !o.followed() {
		return
	}
	for _, it := range items {
		if it.Entry != nil {
			o.ServedEntry(ctx, since, it.Name, it.Entry)
		} else if !it.Folded {
			o.ServedNames(ctx, since, "", []string{it.Name})
		}
	}
}
