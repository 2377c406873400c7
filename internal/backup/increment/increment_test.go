package increment

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
)

type state = map[string]string

// A busyRing commits a transaction before and after each step of the reader. An empty value deletes a key.
type busyRing struct {
	rng *rand.Rand // nil in an idle ring
	// history holds every state that has existed, and log the keys that the feed can name.
	history []state
	log     []string
	// undecided holds the keys of a commit that is in flight. The feed names them once somebody has decided it.
	undecided []string
	version   uint64
	cuts      int
	// revokes makes the records change just before each cut.
	revokes bool
}

func newBusyRing(rng *rand.Rand) *busyRing { return &busyRing{rng: rng, history: []state{{}}} }

func (r *busyRing) current() state { return r.history[len(r.history)-1] }

func (r *busyRing) commit(writes state) {
	r.decide()
	next := maps.Clone(r.current())
	maps.Copy(next, writes)
	maps.DeleteFunc(next, func(_, value string) bool { return value == "" })
	r.history, r.undecided = append(r.history, next), slices.Sorted(maps.Keys(writes))
}

func (r *busyRing) decide() { r.log, r.undecided = append(r.log, r.undecided...), nil }

func (r *busyRing) maybeCommit() {
	if r.rng != nil && r.rng.IntN(2) == 0 {
		key := func() string { return fmt.Sprint(r.rng.IntN(12)) }
		r.commit(state{key(): "", key(): fmt.Sprint(len(r.history)), key(): fmt.Sprint(len(r.history))})
	}
}

func (r *busyRing) Now() time.Time { return time.Time{} }

func (r *busyRing) RecordsVersion() (uint64, error) { return r.version, nil }

func (r *busyRing) Changes(cursor backend.Cursor) (*backend.ChangesResult, error) {
	r.maybeCommit()
	from, _ := strconv.Atoi(string(cursor))
	to := min(from+8, len(r.log))
	return &backend.ChangesResult{Keys: r.log[from:to], Cursor: backend.Cursor(fmt.Sprint(to)), More: to < len(r.log)}, nil
}

func (r *busyRing) WithCut(_ bool, do func(Cut) error) error {
	r.cuts++
	if r.revokes {
		r.version++
	}
	r.maybeCommit()
	return do(&fakeCut{ring: r, shown: r.current(), inFlight: r.undecided})
}

type fakeCut struct {
	ring     *busyRing
	shown    state
	inFlight []string
}

func (*fakeCut) Records() (*backend.ListResult, error) { return &backend.ListResult{}, nil }

func (c *fakeCut) Pick(keys []string, take func(Change) error) (commitInFlight bool, _ error) {
	for _, key := range keys {
		if slices.Contains(c.inFlight, key) {
			c.ring.decide()
			c.inFlight, commitInFlight = nil, true
		}
		change := Change{Key: key}
		if value := c.shown[key]; value != "" {
			change.Entry = &backend.Entry{Value: []byte(value)}
		}
		if err := take(change); err != nil {
			return false, err
		}
	}
	return commitInFlight, nil
}

// followChain returns an error for the first point of a chain that is no recent state of the ring.
func followChain() error {
	r, point := newBusyRing(rand.New(rand.NewPCG(1, 2))), state{}
	var mark Mark
	for i := range 2000 {
		r.decide()
		acknowledged := len(r.history) - 1
		inc, err := Read(r, mark)
		if err != nil {
			return err
		}
		for _, c := range inc.Changes {
			delete(point, c.Key)
			if c.Entry != nil {
				point[c.Key] = string(c.Entry.Value)
			}
		}
		if !slices.ContainsFunc(r.history[acknowledged:], func(s state) bool { return maps.Equal(s, point) }) {
			return fmt.Errorf("point %d is %v, but the ring held %v", i, point, r.history[acknowledged:])
		}
		mark = inc.Next
	}
	return nil
}

func TestEveryPointHasExisted(t *testing.T) { require.NoError(t, followChain()) }

func TestOnlyAChangeCausesACut(t *testing.T) {
	r := newBusyRing(nil)
	r.version = 7
	first, err := Read(r, Mark{})
	require.NoError(t, err)
	require.NotNil(t, first.Records)
	second, err := Read(r, first.Next)
	require.NoError(t, err)
	require.Nil(t, second.Records)
	require.Equal(t, 1, r.cuts)
}

func TestTooManyChangesEndTheChain(t *testing.T) {
	r, half := newBusyRing(nil), strings.Repeat("v", maxBytes/2)
	r.commit(state{"a": half, "b": half})
	r.decide()
	_, err := Read(r, Mark{})
	require.Equal(t, backend.TooOld, backend.CodeOf(err))
}

func TestRevocationJustBeforeTheCutIsSaved(t *testing.T) {
	r := newBusyRing(nil)
	r.commit(state{"k": "v"})
	r.decide()
	r.revokes = true
	inc, err := Read(r, Mark{})
	require.NoError(t, err)
	require.NotNil(t, inc.Records)
}
