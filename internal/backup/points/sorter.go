package points

import (
	"encoding/gob"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/chord-plugin/chord-plugin/internal/format/jsonl"
)

const (
	// runBytes is how much a sorter keeps in memory, and entryOverhead what an entry takes apart from its key and value.
	runBytes      = 32 << 20
	entryOverhead = 192
)

// A Scratch stores what write writes outside of memory, and returns a function that reads it from its beginning.
type Scratch func(write func(io.Writer) error) (open func() io.Reader, _ error)

// A sorter keeps the last entry of each key, and returns them in order. It writes sorted runs to a Scratch, and merges them.
type sorter struct {
	scratch Scratch
	limit   int
	recent  map[string]*jsonl.Entry
	bytes   int
	runs    []sortedRun // oldest first
}

type sortedRun struct {
	first string
	open  func() io.Reader
}

func newSorter(scratch Scratch) *sorter {
	return &sorter{scratch: scratch, limit: runBytes, recent: map[string]*jsonl.Entry{}}
}

func (s *sorter) add(e *jsonl.Entry) error {
	s.recent[e.Key] = e
	s.bytes += len(e.Key) + len(e.Value) + entryOverhead
	if s.bytes < s.limit {
		return nil
	}
	return s.flush()
}

// endFile keeps the runs of a snapshot from overlapping the others.
func (s *sorter) endFile(p *Point) error {
	if !p.IsSnapshot() {
		return nil
	}
	return s.flush()
}

// flush turns the entries in memory into a run.
func (s *sorter) flush() error {
	keys := slices.Sorted(maps.Keys(s.recent))
	if len(keys) == 0 {
		return nil
	}
	open, err := s.scratch(func(w io.Writer) error {
		out := gob.NewEncoder(w)
		for _, key := range keys {
			if err := out.Encode(s.recent[key]); err != nil {
				return err
			}
		}
		return nil
	})
	s.runs = append(s.runs, sortedRun{keys[0], open})
	s.recent, s.bytes = map[string]*jsonl.Entry{}, 0
	return err
}

// A runReader is a position in a run.
type runReader struct {
	number int
	key    string
	// in and entry are nil until the merge has reached the run. The runs of a snapshot do not overlap, so only one of
	// them takes memory at a time.
	in    *gob.Decoder
	entry *jsonl.Entry
}

// compareReaders orders by key, and then puts the newest run first.
func compareReaders(a, b *runReader) int {
	if a.key == b.key {
		return b.number - a.number
	}
	return strings.Compare(a.key, b.key)
}

// each calls take for the entries that have been flushed.
func (s *sorter) each(take func(*jsonl.Entry) error) error {
	var queue []*runReader
	for i, run := range s.runs {
		queue = append(queue, &runReader{number: i, key: run.first})
	}
	slices.SortFunc(queue, compareReaders)
	var last *jsonl.Entry
	for len(queue) > 0 {
		r := queue[0]
		queue = slices.Delete(queue, 0, 1)
		switch {
		case r.in == nil:
			r.in = gob.NewDecoder(s.runs[r.number].open())
		case last == nil || last.Key != r.key:
			last = r.entry
			if err := take(last); err != nil {
				return err
			}
		}
		r.entry = &jsonl.Entry{}
		err := r.in.Decode(r.entry)
		if err == io.EOF {
			continue
		}
		if err != nil {
			return err
		}
		r.key = r.entry.Key
		i, _ := slices.BinarySearchFunc(queue, r, compareReaders)
		queue = slices.Insert(queue, i, r)
	}
	return nil
}
