package acl

import (
	"errors"
	"maps"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/chord-plugin/chord-plugin/backend"
)

// The state record names the records of the last changes. An agent that is no further behind reads only those, so a change
// costs the same beside any number of tokens. Any other agent lists all records, at most once for each refresh.

// maxJournal is how many records the journal names. Every agent reads it each second.
const maxJournal = 24

// A journalEntry describes one change.
type journalEntry struct {
	// After is the version that the change replaced.
	After uint64
	// Records has the digest of each record that was written, and "" for each that was deleted.
	Records map[string]string
}

func digestOf(value []byte) string { return hashOf(string(value))[:16] }

// journalAfter returns the journal that follows a change of b. It is empty if the change does not fit.
func (b *aclSnapshot) journalAfter(ops []backend.TxnOp) []journalEntry {
	entry := journalEntry{After: b.version, Records: map[string]string{}}
	for _, op := range ops {
		if entry.Records[op.Key] = ""; op.Verb == backend.VerbSet {
			entry.Records[op.Key] = digestOf(op.Value)
		}
	}
	journal, size := append(slices.Clip(b.journal), entry), 0
	for i, entry := range slices.Backward(journal) {
		if size += max(1, len(entry.Records)); size > maxJournal {
			return journal[i+1:]
		}
	}
	return journal
}

var errChangedAgain = errors.New("the record has changed again")

// replay returns the snapshot that corresponds to a state record, or nil if its journal does not lead there from before.
// Only the goroutine that refreshes may call it.
func (res *Resolver) replay(before *aclSnapshot, record *backend.Entry) *aclSnapshot {
	journal := decodeState(record.Value).Journal
	first := slices.IndexFunc(journal, func(e journalEntry) bool { return e.After == before.version })
	if first < 0 {
		return nil
	}
	digests := map[string]string{}
	for _, entry := range journal[first:] {
		maps.Copy(digests, entry.Records)
	}
	names := slices.Collect(maps.Keys(digests))
	entries := make([]*backend.Entry, len(names))
	var reads errgroup.Group
	for i, name := range names {
		if digests[name] == "" {
			continue
		}
		reads.Go(func() (err error) {
			entries[i], err = res.read(name, false, readTimeout)
			if err == nil && (entries[i] == nil || digestOf(entries[i].Value) != digests[name]) {
				return errChangedAgain
			}
			return err
		})
	}
	if reads.Wait() != nil {
		return nil
	}
	b := before.clone()
	b.version, b.journal = record.ModifyIndex, journal
	for i, name := range names {
		if b.remove(name); entries[i] != nil && b.decodeAndAdd(name, entries[i]) != nil {
			return nil
		}
	}
	return b
}
