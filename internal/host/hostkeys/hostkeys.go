// Package hostkeys names the keys that the adapters for hosts store for their own use. They are ordinary keys,
// so that rings of earlier versions can hold them, but listings, the change feed, snapshots and exports leave
// them out. The package also lists what we assume about the hosts' own keys and timers; see assumptions.go.
package hostkeys

import (
	"slices"
	"strings"

	"github.com/chord-plugin/chord-plugin/backend"
)

// Journal is the prefix of the journal that adapters up to 0.7.0 write with standby_reads = true. A ring may still have
// its keys, which can hold deleted secrets. The prefix begins twice with the last code point, which Unicode reserves
// for internal use, so it sorts after the keys of users.
const Journal = "\U0010FFFF\U0010FFFFchord-journal/"

// InJournal reports whether a key, or the name of a folder, belongs to the journal.
func InJournal(key string) bool { return strings.HasPrefix(key, Journal) }

// Hide returns a listing without the journal. It does not modify r, which may be nil.
func Hide(r *backend.ListResult) *backend.ListResult {
	if r == nil || len(r.Items) == 0 || r.Items[len(r.Items)-1].Name < Journal {
		return r
	}
	hidden := *r
	hidden.Items = slices.DeleteFunc(slices.Clone(r.Items), func(it backend.ListItem) bool { return InJournal(it.Name) })
	hidden.More = r.More && !InJournal(r.Items[len(r.Items)-1].Name)
	return &hidden
}
