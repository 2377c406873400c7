package blocking

import (
	"fmt"
	"math"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
)

func stateWith(key string, newest uint64) State {
	return StateOf(&backend.ListResult{Index: newest, Items: []backend.ListItem{{Name: key, Index: 7}}}, time.Now())
}

// An agent gives the same state the same index, and never a lower one.
func TestIndexes(t *testing.T) {
	var here, there Indexes
	const at = 1 << 47
	a := here.Above("p", stateWith("a", at), 0)
	require.GreaterOrEqual(t, a, uint64(at))
	require.Equal(t, a, here.Above("p", stateWith("a", at), 0))
	require.Equal(t, a, there.Above("p", stateWith("a", at), 0), "at each agent")
	b := here.Above("p", stateWith("b", at), 0)
	require.Greater(t, b, a, "a change that the backend's index does not show")
	c := here.Above("p", stateWith("c", at-100), b)
	require.Greater(t, c, b, "the newest key was deleted")

	require.True(t, there.Identifies("p", stateWith("c", at-100), c))
	require.False(t, there.Identifies("p", stateWith("c", at-100), b))
	there.Adopt("p", stateWith("c", at-100), c)
	require.Equal(t, c, there.Above("p", stateWith("c", at-100), 0))
	require.Greater(t, there.Above("p", stateWith("c", at-100), c), c)

	old := stateWith("a", at)
	old.Read = old.Read.Add(-time.Minute)
	require.Greater(t, here.Above("p", old, 0), c)
	_, latest := here.Latest("p")
	require.Equal(t, c, latest, "a slow reader replaced a newer state")
	require.Equal(t, c, here.Above("p", stateWith("c", at), math.MaxUint64), "an index that cannot be exceeded")

	for i := range maxNames {
		here.Above(fmt.Sprint(i), old, 0)
	}
	require.Len(t, here.byName, maxNames)
}

func TestIssuerDetectsACollision(t *testing.T) {
	var x Indexes
	before := stateWith("a", 1)
	index := x.Above("p", before, 0)
	after := before
	after.Hash[len(after.Hash)-1]++
	require.True(t, after.Matches(index))
	require.False(t, x.Identifies("p", after, index))
	require.Greater(t, x.Above("p", after, index), index)
}

// Agents of different versions must agree on the hash.
func TestHashIsStable(t *testing.T) {
	require.Equal(t, "f0c9bc04e9fb764d81f2eb0b99ec6f20894bc5629729715fc184278863f39399", fmt.Sprintf("%x", stateWith("a", 1).Hash))
}

// A client that passes its index back sees each change once, with a higher index, even if the changes are
// closer together than the rounding of a missing key's index.
func TestIndexOfAKey(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	state, stamp := Key{Changed: 1}, uint64(1<<47)
	index := state.IndexAbove(0)
	for range 20_000 {
		stamp += 1 + rng.Uint64N(1<<rng.UintN(22))
		state = Key{Exists: !state.Exists || rng.IntN(2) == 0, Changed: stamp}
		if state.Exists && index >= stamp && (index-stamp)%keyStep == 0 {
			continue // The client's index happens to fit the new modify index.
		}
		require.False(t, state.Matches(index), "%+v, index %d", state, index)
		next := state.IndexAbove(index)
		require.Greater(t, next, index)
		require.True(t, state.Matches(next))
		if state.Exists && stamp > index {
			require.Equal(t, stamp, next, "the index is not the modify index")
		}
		if !state.Exists {
			require.True(t, Key{Changed: 1}.Matches(next), "the collection of the tombstone looks like a change")
		}
		index = next
	}
	require.EqualValues(t, 7, Key{Exists: true, Changed: 7}.IndexAbove(math.MaxUint64))
}

// A client that sends a huge index does not pass it on to others, whose index would fall at the next agent.
func TestHugeIndexIsNotShared(t *testing.T) {
	const at = 1 << 47
	a, b := stateWith("a", at), stateWith("b", at)
	for _, huge := range []uint64{maxShared, maxShared + 1, maxSeen - 1<<stateBits, maxSeen} {
		var here, there Indexes
		own := here.Above("p", a, huge)
		require.Greater(t, own, huge)
		require.True(t, here.Identifies("p", a, own))
		here.Adopt("p", a, own)
		other := here.Above("p", a, 0)
		require.Greater(t, there.Above("p", b, other), other, "after the index %d", huge)
	}
}

// Version 0.3.0 gave listings the indexes of Indexes, and 0.4.0 held none back. A client that has one of those waits
// at both versions.
func TestReleasedIndexOfAPrefixFits(t *testing.T) {
	var released Indexes
	var now Prefixes
	name, s := Name{Of: "p"}, stateWith("a", 1<<47)
	index := now.Issue(name, s, 0)
	for _, old := range []uint64{released.Above("p", s, index), s.roundUp(s.Newest, prefixBits)} {
		client := now.Client(name, old)
		require.True(t, client.HasSeen(s))
		require.Equal(t, old, client.SameIndex())
		require.Equal(t, index, now.Issue(name, s, 0))
	}
}
