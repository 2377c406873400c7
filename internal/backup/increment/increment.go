package increment

import (
	"slices"
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
)

const (
	// maxBytes bounds an increment. It is read into memory, so that no member keeps a view open for a slow target.
	maxBytes = 64 << 20
	// keyOverhead is about how much memory a key takes, apart from its name and its value.
	keyOverhead = 128
)

// A Mark is where an increment begins. It is valid at every node.
type Mark struct {
	Cursor backend.Cursor `json:"cursor"`
	// Records is the version of the tokens, policies and roles that have been saved, or 0.
	Records uint64 `json:"records,omitempty"`
}

// An Increment turns any earlier cut that was taken after its mark into the cut at At.
type Increment struct {
	// At is the ring time just after the cut.
	At time.Time
	// Changes are sorted by key.
	Changes []Change
	// Records holds all tokens, policies and roles if any has changed, and is otherwise nil.
	Records *backend.ListResult
	// Next is the mark of the following increment.
	Next Mark
}

// A Change is the state of a key that may have changed.
type Change struct {
	Key string
	// Entry is nil if a snapshot would omit the key.
	Entry *backend.Entry
}

// Ring is the environment of the node that reads an increment.
type Ring interface {
	Now() time.Time
	// Changes reads the feed of all keys, without waiting.
	Changes(backend.Cursor) (*backend.ChangesResult, error)
	// RecordsVersion returns a number that changes with the records, and is 0 in a ring without any.
	RecordsVersion() (uint64, error)
	// WithCut calls do once, with a new cut. Only withRecords allows it to call Cut.Records.
	WithCut(withRecords bool, do func(Cut) error) error
}

// Cut is the state of the ring at one instant.
type Cut interface {
	Records() (*backend.ListResult, error)
	// Pick is like cut.Reader.Pick.
	Pick(keys []string, take func(Change) error) (commitInFlight bool, _ error)
}

// Read returns what has changed since a mark. It fails with TooOld if only a whole snapshot can follow that mark.
func Read(r Ring, since Mark) (*Increment, error) {
	x := &reading{ring: r, cursor: since.Cursor, named: map[string]bool{}}
	x.result.At = r.Now()
	if err := x.readFeed(); err != nil {
		return nil, err
	}
	version, err := r.RecordsVersion()
	if err != nil {
		return nil, err
	}
	x.result.Next = Mark{Cursor: x.cursor, Records: version}
	withRecords := version != since.Records
	if len(x.unread) == 0 && !withRecords {
		return &x.result, nil // An idle ring is not paused.
	}
	if !holds(ruleOneCut) {
		_ = r.WithCut(false, x.pickChanges)
	}
	err = r.WithCut(withRecords, func(c Cut) (err error) {
		x.result.At = r.Now()
		if withRecords {
			x.result.Records, err = c.Records()
		}
		if err != nil {
			return err
		}
		return x.pickChanges(c)
	})
	if err != nil {
		return nil, err
	}
	if !withRecords {
		after, err := r.RecordsVersion()
		if err != nil {
			return nil, err
		}
		if after != version { // The cut may show that change, and the next attempt reads the records.
			return Read(r, since)
		}
	}
	if !holds(ruleEarlyMark) {
		x.result.Next.Cursor = x.cursor
	}
	slices.SortFunc(x.result.Changes, func(a, b Change) int { return strings.Compare(a.Key, b.Key) })
	return &x.result, nil
}

// reading is one call of Read.
type reading struct {
	ring   Ring
	cursor backend.Cursor
	// named holds the keys that the feed has named, and unread those of them that are not in result yet.
	named  map[string]bool
	unread []string
	bytes  int
	result Increment
}

// readFeed reads the feed to its end.
func (x *reading) readFeed() error {
	for more := true; more; {
		page, err := x.ring.Changes(x.cursor)
		if err != nil {
			return err
		}
		for _, key := range page.Keys {
			if x.named[key] {
				continue
			}
			x.named[key] = true
			x.unread = append(x.unread, key)
			if err := x.charge(len(key) + keyOverhead); err != nil {
				return err
			}
		}
		x.cursor, more = page.Cursor, page.More
	}
	return nil
}

// pickChanges carries out steps 3 and 4.
func (x *reading) pickChanges(c Cut) error {
	for {
		if holds(ruleReadAgain) {
			if err := x.readFeed(); err != nil {
				return err
			}
		}
		slices.Sort(x.unread)
		commitInFlight, err := c.Pick(x.unread, x.take)
		x.unread = nil
		if err != nil || !commitInFlight || !holds(ruleLateCommit) {
			return err
		}
	}
}

func (x *reading) take(c Change) error {
	x.result.Changes = append(x.result.Changes, c)
	if c.Entry == nil {
		return nil
	}
	return x.charge(len(c.Entry.Value))
}

func (x *reading) charge(bytes int) error {
	x.bytes += bytes
	if x.bytes > maxBytes {
		return backend.Errorf(backend.TooOld, "", "more than %d MiB have changed since the last increment", maxBytes>>20)
	}
	return nil
}
