package antientropy

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
)

func TestLacks(t *testing.T) {
	nothing := CellState{}
	entry := func(time uint64) CellState { return CellState{register.Ballot{Time: time, Node: 1}, true} }
	tombstone := func(time uint64) CellState { return CellState{register.Ballot{Time: time, Node: 1}, false} }
	for _, c := range []struct {
		have, other CellState
		lacks       bool
	}{
		{nothing, nothing, false},
		{nothing, entry(1), true},
		{entry(1), entry(2), true},
		{entry(2), entry(1), false},
		{entry(1), entry(1), false},
		{tombstone(1), entry(2), true},
		{tombstone(2), entry(1), false},
		{entry(1), tombstone(2), true},
		{entry(2), tombstone(1), false},
		{nothing, tombstone(1), false},
		{tombstone(1), tombstone(2), false},
	} {
		require.Equal(t, c.lacks, c.have.Lacks(c.other), "%v and %v", c.have, c.other)
	}
}

// anyNotes draws an owner's notes for a few keys.
func anyNotes(t *rapid.T, label string) []Note {
	var notes []Note
	for i := range 6 {
		if time := rapid.Uint64Range(0, 3).Draw(t, label); time > 0 {
			// Each ballot always has the same value.
			notes = append(notes, Note{Key: fmt.Sprint("k", i), Time: time, Node: 7, Live: time != 2})
		}
	}
	return notes
}

// TestDigestsDifferIfOneLacks checks that two digests are equal if and only if neither owner lacks a cell.
func TestDigestsDifferIfOneLacks(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		mine, theirs := anyNotes(t, "mine"), anyNotes(t, "theirs")
		a, b := NewDigest(), NewDigest()
		cut := rapid.IntRange(0, len(mine)).Draw(t, "cut")
		a.Add(mine[:cut])
		a.Add(mine[cut:])
		b.Add(theirs)
		diffs := differences(mine, theirs)
		require.Equal(t, len(diffs) == 0, bytes.Equal(a.Sum(), b.Sum()), "%v and %v: %v", mine, theirs, diffs)
		for i := range 6 {
			key := fmt.Sprint("k", i)
			m, o := hold(mine, key), hold(theirs, key)
			at := slices.IndexFunc(diffs, func(d difference) bool { return d.key == key })
			switch {
			case m.Lacks(o):
				require.Equal(t, difference{key: key, newer: o, older: m, theirs: true}, diffs[at])
			case o.Lacks(m):
				require.Equal(t, difference{key: key, newer: m, older: o}, diffs[at])
			default:
				require.Negative(t, at)
			}
		}
		require.True(t, slices.IsSortedFunc(diffs, func(a, b difference) int { return strings.Compare(a.key, b.key) }))
	})
}

func hold(notes []Note, key string) CellState {
	for i := range notes {
		if notes[i].Key == key {
			return notes[i].State()
		}
	}
	return CellState{}
}

// memPair is a Pair of in-memory members. later runs during the first Sleep.
type memPair struct {
	mine, theirs []Note
	now          uint64
	later        func(p *memPair)
	slept        time.Duration
}

func (p *memPair) Digest(after string) (*Range, error) {
	page, err := p.Theirs(Query{After: after})
	d := NewDigest()
	d.Add(page.Notes)
	return &Range{Next: page.Next, More: page.More, Hash: d.Sum()}, err
}

func (p *memPair) Mine(q Query) (*Page, error)   { return pageOf(p.mine, q, 3), nil }
func (p *memPair) Theirs(q Query) (*Page, error) { return pageOf(p.theirs, q, 2), nil }

// pageOf returns a page of at most limit keys.
func pageOf(notes []Note, q Query, limit int) *Page {
	p := &Page{Next: q.After}
	for _, n := range notes {
		switch {
		case n.Key <= q.After, len(q.Keys) > 0 && !slices.Contains(q.Keys, n.Key):
			continue
		case q.UpTo != "" && n.Key > q.UpTo:
			return p
		case int(p.Scanned) == limit && len(q.Keys) == 0:
			p.More = true
			return p
		}
		p.Notes = append(p.Notes, n)
		p.Next = n.Key
		p.Scanned++
	}
	return p
}

func (p *memPair) Take(keys []string) (int, int, error) {
	return bring(p.theirs, &p.mine, keys), 0, nil
}

func (p *memPair) Give(keys []string) (int, int, error) {
	return bring(p.mine, &p.theirs, keys), 0, nil
}

func bring(from []Note, to *[]Note, keys []string) int {
	for _, key := range keys {
		*to = slices.DeleteFunc(*to, func(n Note) bool { return n.Key == key })
		*to = append(*to, from[slices.IndexFunc(from, func(n Note) bool { return n.Key == key })])
	}
	slices.SortFunc(*to, func(a, b Note) int { return strings.Compare(a.Key, b.Key) })
	return len(keys)
}

func (p *memPair) InFlightSince() uint64 { return p.now }

func (p *memPair) Sleep(d time.Duration) error {
	if p.slept += d; p.later != nil {
		p.later(p)
		p.later = nil
	}
	return nil
}

// TestComparisonRepairs checks that neither member lacks a cell after a comparison, whatever they held
// before.
func TestComparisonRepairs(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		p := &memPair{mine: anyNotes(t, "mine"), theirs: anyNotes(t, "theirs"), now: register.MaxTime}
		want := len(differences(p.mine, p.theirs))
		c := Comparison{Pair: p}
		for after, more := "", true; more; {
			var err error
			after, more, err = c.Next(after)
			require.NoError(t, err)
		}
		require.Empty(t, differences(p.mine, p.theirs))
		require.Equal(t, want, c.Received+c.Given)
		require.Zero(t, p.slept)
	})
}

// TestComparisonThrottles checks that a comparison sleeps if all differences were writes in flight, but not
// if a cell is missing or a member has just returned.
func TestComparisonThrottles(t *testing.T) {
	note := func(key string, time uint64) Note { return Note{Key: key, Time: time, Node: 1, Live: true} }
	for _, tc := range []struct {
		name    string
		lacking bool
		behind  bool
		rests   time.Duration
		taken   int
	}{
		{"all in flight", false, false, recheckDelay + throttleDelay, 0},
		{"a cell is missing", true, false, recheckDelay, 1},
		{"a member has returned", false, true, recheckDelay, 0},
	} {
		p := &memPair{theirs: []Note{note("written", 9)}, now: 5}
		if tc.lacking {
			p.theirs = []Note{note("lacking", 1), note("written", 9)}
		}
		p.later = func(p *memPair) { p.mine = append(p.mine, note("written", 9)) }
		c := Comparison{Pair: p, CatchingUp: tc.behind}
		_, more, err := c.Next("")
		require.NoError(t, err, tc.name)
		require.False(t, more, tc.name)
		require.Equal(t, tc.rests, p.slept, tc.name)
		require.Equal(t, tc.taken, c.Received, tc.name)
	}
}
