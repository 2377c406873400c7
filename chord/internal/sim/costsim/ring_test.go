package costsim

import (
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

func newRing(t *testing.T, cfg Config) *Ring {
	t.Helper()
	r, err := New(cfg)
	require.NoError(t, err)
	return r
}

// uniform returns a Config.Delay that is the same for all links.
func uniform(d time.Duration) func(from, to ring.Member) time.Duration {
	return func(_, _ ring.Member) time.Duration { return d }
}

// primaryOf returns the number of the first owner of key.
func primaryOf(r *Ring, key string) int {
	return slices.Index(r.Placement.Configuration().New.Members, r.Placement.Owners(key)[0])
}

var put = register.Change{Kind: register.Put, Data: make([]byte, valueBytes)}

// TestSingleOperations checks the simulation against counts that follow from the protocol.
func TestSingleOperations(t *testing.T) {
	// The delays differ so much that one latency gives both the round trips and the consecutive syncs.
	const roundTrip, sync = 10 * time.Millisecond, 10 * time.Microsecond
	r := newRing(t, Config{Members: 5, Delay: uniform(roundTrip / 2), Sync: sync})
	primary := primaryOf(r, "k")
	other := (primary + 1) % 5
	check := func(name string, op *Op, roundTrips, syncs time.Duration, messages int) {
		t.Helper()
		total := Total(r.Run())
		require.Equal(t, register.Done, op.Result.Outcome, name)
		require.Equal(t, roundTrips*roundTrip+syncs*sync, op.Latency, name)
		require.Equal(t, messages, total.Messages/2, name)
	}
	// In an idle ring, the caller's member and then the other owners first sync their marks.
	check("first put: prepare, accept", r.Change(0, other, "k", put), 2, 3, 8+8)
	check("next put: accept", r.Change(0, other, "k", put), 1, 1, 8)
	check("put at the primary: prepare, accept", r.Change(0, primary, "k", put), 2, 1, 8+8)
	get := r.Read(0, other, "k")
	check("get: read at two more owners", get, 1, 0, 4)
	require.Equal(t, put.Data, get.Result.Value.Data)
}

func TestDelayPerLink(t *testing.T) {
	const near, far = time.Millisecond, 10 * time.Millisecond
	r := newRing(t, Config{Members: 3, Zones: []string{"a", "a", "b"}, Delay: func(from, to ring.Member) time.Duration {
		if from.Zone == to.Zone {
			return near
		}
		return far
	}})
	for _, key := range []string{"a", "b", "c", "d", "e", "f", "g", "h"} {
		op := r.Change(0, primaryOf(r, key), key, put)
		r.Run()
		oneWay := map[string]time.Duration{"a": near, "b": far}[r.Placement.Owners(key)[0].Zone]
		require.Equal(t, 2*oneWay, op.Latency, "one round trip to the nearest majority")
	}
}

// TestVoteWithDistantMember checks that a coordinator waits for a distant member only if that is quicker than
// writing a status.
func TestVoteWithDistantMember(t *testing.T) {
	const near = 40 * time.Millisecond
	for far, want := range map[time.Duration]time.Duration{near * 3 / 2: near * 3 / 2, near * 5: 2 * near} {
		distant := memberName(2)
		r := newRing(t, Config{Members: 3, Delay: func(from, to ring.Member) time.Duration {
			if from.Name == distant || to.Name == distant {
				return far / 2
			}
			return near / 2
		}})
		caller := slices.IndexFunc(r.members, func(m *node) bool { return m.info.Name != distant })
		var took time.Duration
		(&sample{Ring: r, t: t}).run(caller, func(c Caller) error {
			err := setAll(c, []string{"a", "b"})
			took = c.Now()
			return err
		})
		require.Equal(t, want, took, "with a round trip of %v to the distant member", far)
	}
}

func TestWritesShareSyncs(t *testing.T) {
	r := newRing(t, Config{Members: 1, Sync: time.Millisecond})
	syncs := func() int {
		for i := range 100 {
			r.Change(0, 0, strconv.Itoa(i), put)
		}
		return r.Run()[0].Syncs
	}
	syncs() // includes the marks
	require.Equal(t, 2, syncs(), "the first put, and all that arrived during its sync")
}
