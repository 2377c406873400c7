package migrate

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// maxNamed is the number of keys that a report lists in each category. The counts include all keys.
const maxNamed = 100

// maxNamedKey is the number of bytes of a key that a report shows.
const maxNamedKey = 4096

// Progress reports the progress of an import or export.
type Progress struct {
	// Doing is "read", "compared", "written", "deleted" or "verified".
	Doing string
	// Keys is the number of keys done and Of is the total, or 0 while the total is unknown.
	Keys, Of int
	// Bytes is the size of those keys' values. It is set for "read" and "written".
	Bytes int64
}

// Problem describes a problem with one key.
type Problem struct {
	Key string `json:"key"`
	// Line is the key's line in the source. It is 0 if the source is not text or the problem is not in the
	// source.
	Line int `json:"line,omitempty"`
	// What describes the problem without naming the key.
	What string `json:"what"`
}

// Problems counts problems and keeps the first maxNamed of them.
type Problems struct {
	Count int       `json:"count"`
	First []Problem `json:"first,omitempty"`
}

func (p *Problems) add(key, what string) { p.addAt(0, key, what) }

func (p *Problems) addAt(line int, key, what string) {
	if p.Count++; p.Count <= maxNamed {
		if len(key) > maxNamedKey {
			key = key[:maxNamedKey] + "..."
		}
		p.First = append(p.First, Problem{Key: key, Line: line, What: what})
	}
}

// tally counts data by its kind, which is a plural noun.
type tally map[string]int

func (t tally) add(kinds ...string) {
	for _, kind := range kinds {
		t[kind]++
	}
}

// addNamed counts a kind that contains a name from the source. Once there are maxNamed kinds, it counts new
// ones as rest.
func (t tally) addNamed(kind, rest string) {
	if t[kind] == 0 && len(t) >= maxNamed {
		kind = rest
	}
	t[kind]++
}

// String lists the kinds in order, with their counts.
func (t tally) String() string {
	var all []string
	for _, kind := range slices.Sorted(maps.Keys(t)) {
		all = append(all, fmt.Sprintf("%s: %d", kind, t[kind]))
	}
	return strings.Join(all, "; ")
}

// ImportReport reports what an Import did or, with DryRun, would do.
type ImportReport struct {
	Format string `json:"format"`
	Path   string `json:"path"`
	DryRun bool   `json:"dry_run"`
	// Keys is the number of keys in the source, and Bytes the size of their values.
	Keys  int   `json:"keys"`
	Bytes int64 `json:"bytes"`
	// Present counts the keys that already existed with the same content, and Written counts the rest.
	// Overwritten counts the written keys that existed with different content.
	Present     int `json:"present"`
	Written     int `json:"written"`
	Overwritten int `json:"overwritten"`
	// Others lists the keys that are not in the source and were kept or deleted. Deleted counts the deleted
	// ones.
	Others  Problems `json:"others"`
	Deleted int      `json:"deleted"`
	// LeftOut lists the skipped keys by their source names. All other lists use destination names.
	LeftOut Problems `json:"left_out"`
	// NotImported counts, by kind, everything else in the source that is not migrated.
	NotImported map[string]int `json:"not_imported,omitempty"`
	// Doubtful lists the keys that are migrated but perhaps should not be.
	Doubtful Problems `json:"doubtful"`
	// Refused lists the keys that cannot be stored, exist with different content, or are not in the source.
	Refused Problems `json:"refused"`
	// Changed lists the keys that a failed import has changed, and Uncertain those that it may have changed.
	// Written, Overwritten and Deleted then count the former.
	Changed   Problems `json:"changed,omitzero"`
	Uncertain Problems `json:"uncertain,omitzero"`
	// Verified reports that all keys were read back and match the source. SHA256 is then the hash of the
	// data read back.
	Verified bool   `json:"verified"`
	SHA256   string `json:"sha256,omitempty"`
	// Saved is when a Raft snapshot of Vault was saved, if it says so.
	Saved time.Time `json:"saved,omitzero"`
	// Server describes the directory of VaultRaft. Move is set once a move has finished. If another server was imported,
	// the counts above are zero.
	Server *RaftServer `json:"server,omitempty"`
	Move   *Move       `json:"move,omitempty"`
}

// ExportReport reports what an Export wrote.
type ExportReport struct {
	Format string `json:"format"`
	Path   string `json:"path"`
	Keys   int    `json:"keys"`
	Bytes  int64  `json:"bytes"`
	// Pages is the number of separate reads that make up the export. Each read is consistent in itself.
	Pages int `json:"pages"`
	// Mortal counts the keys whose TTL was dropped because the format cannot represent it.
	Mortal int `json:"without_lifetime"`
	// Renamed lists the keys that consul kv import would store under a different name.
	Renamed Problems `json:"renamed"`
	// SHA256 is the hash of all keys. Verified reports that the file was read back and matches it.
	SHA256   string `json:"sha256"`
	Verified bool   `json:"verified"`
}

// addAll adds the problems of another list.
func (p *Problems) addAll(other Problems) {
	for _, problem := range other.First {
		p.add(problem.Key, problem.What)
	}
	p.Count += other.Count - len(other.First)
}
