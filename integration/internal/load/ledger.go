package load

import (
	"fmt"
	"maps"
	"sync"
	"time"
)

// ledger tracks the acknowledged writes and deletes of the clients' private keys. Each key is written once
// and deleted at most once.
type ledger struct {
	mu   sync.Mutex
	keys map[string]entry
}

// entry is the state of a ledger key.
type entry struct {
	state entryState
	value string
	at    time.Duration // when the state was acknowledged
}

type entryState int

const (
	// written means that the write was acknowledged and no delete has been attempted.
	written entryState = 1 + iota
	// deleting means that a delete is in progress or indeterminate.
	deleting
	// deleted means that the delete was acknowledged.
	deleted
)

func newLedger() *ledger { return &ledger{keys: map[string]entry{}} }

func (l *ledger) set(key string, e entry) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.keys[key] = e
}

func (l *ledger) get(key string) entry {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.keys[key]
}

// snapshot returns a copy of all entries.
func (l *ledger) snapshot() map[string]entry {
	l.mu.Lock()
	defer l.mu.Unlock()
	return maps.Clone(l.keys)
}

// compare returns the violations in a listing, given the entries from before it began.
func (l *ledger) compare(before map[string]entry, list []string) (wrong []string) {
	after := l.snapshot()
	for _, key := range list {
		if e := before[key]; e.state == deleted {
			wrong = append(wrong, fmt.Sprintf("has %q, whose deletion was acknowledged at %v", key, e.at))
		}
		delete(before, key)
	}
	for key, e := range before {
		if e.state == written && after[key].state == written {
			wrong = append(wrong, fmt.Sprintf("lacks %q, acknowledged at %v", key, e.at))
		}
	}
	return wrong
}
