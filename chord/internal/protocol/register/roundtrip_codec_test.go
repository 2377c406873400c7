package register

import (
	"math"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

// wideNumber draws from all 64 bits, with a bias toward MaxTime and zero.
var wideNumber = rapid.OneOf(rapid.Uint64(), rapid.Uint64Range(MaxTime-1, MaxTime+2), rapid.Uint64Range(0, 2))

// wideChange draws a change in which up to two fields have any value of their type.
func wideChange(t *rapid.T) Change {
	c := anyChange(t)
	for range rapid.IntRange(0, 2).Draw(t, "wide fields") {
		n := wideNumber.Draw(t, "number")
		rapid.SampledFrom([]func(){
			func() { c.Kind = Kind(n) },
			func() { c.If, c.Index = true, n },
			func() { c.Expires = time.Duration(n) },
			func() { c.Holding.Token = n },
			func() { c.Txn.Start.Time = n },
			func() { c.Over.Txn.Start.Time = n },
			func() { c.Fences = append(c.Fences, Fence{Key: "lock", Token: n}) },
			func() { c.Fences = append(c.Fences, Fence{Token: 1}) },
			func() {
				c.Fences = make([]Fence, rapid.SampledFrom([]int{MaxTags, MaxTags + 1, 256, 257}).Draw(t, "fences"))
				for i := range c.Fences {
					c.Fences[i] = Fence{Key: "lock", Token: 1}
				}
			},
		}).Draw(t, "field")()
	}
	return c
}

// TestEveryChangeIsReadableOrRefused checks that a shard accepts exactly the changes that survive
// forwarding unchanged, and that the resulting cells survive the codec.
func TestEveryChangeIsReadableOrRefused(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		c := wideChange(t)
		want := c
		want.Index = min(c.Index, MaxTime)
		m, err := DecodeMessage(AppendMessage(nil, &Message{Kind: MsgForward, Change: &c}))
		arrives := err == nil && cmp.Equal(want, *m.Change, cmpopts.EquateEmpty())
		require.Equal(t, arrives, c.encodable())
		if !arrives {
			return
		}

		base := Cell{Accepted: Ballot{Time: 5, Node: 1}}
		if rapid.Bool().Draw(t, "exists") {
			base.Value = plainValue(t)
			base.Value.Lineage = []Past{{Write: Ballot{Time: 4, Node: 1}, Op: Ballot{Time: 3, Node: 1}}, lineageOrigin}
		}
		next, changed, _ := c.Apply(base.Value, Past{Write: Ballot{Time: 7, Node: 1}, Op: Ballot{Time: 6, Node: 1}})
		if !changed {
			return
		}
		cell := Cell{Accepted: Ballot{Time: 8, Node: 1}, Value: next.tagged(c.Fences, &base)}
		got, err := DecodeCell(AppendCell(nil, &cell))
		require.NoError(t, err)
		require.Empty(t, cmp.Diff(cell, got, cmpopts.EquateEmpty()))
	})
}

func TestSessionCodec(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		s := Session{
			State: rapid.SampledFrom([]SessionState{SessionLive, SessionEnded}).Draw(t, "state"),
			TTL:   time.Duration(rapid.Int64Min(0).Draw(t, "ttl")), Delay: time.Duration(rapid.Int64Min(0).Draw(t, "delay")),
			Delete: rapid.Bool().Draw(t, "delete"), Renewals: wideNumber.Draw(t, "renewals"),
			Name: string(anyData(t)), Data: anyData(t),
		}
		got, err := SessionOf(&Value{Live: true, Data: AppendSession(nil, &s)})
		require.NoError(t, err)
		require.Equal(t, s, got)
	})
}

func TestStatusCodec(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		s := Status{
			State: rapid.SampledFrom([]State{Pending, Committed, Aborted}).Draw(t, "state"), Validates: rapid.Bool().Draw(t, "validates"),
			Nudges: wideNumber.Draw(t, "nudges"), Beats: wideNumber.Draw(t, "beats"), By: anyTxn(t), Keys: []string{},
		}
		for range rapid.IntRange(0, 200).Draw(t, "keys") {
			s.Keys = append(s.Keys, string(anyData(t)))
		}
		got, err := StatusOf(&Value{Live: true, Flags: s.Beats, Data: AppendStatus(nil, &s)})
		require.NoError(t, err)
		require.Equal(t, s, got)

		id, ok := ParseTxnKey(s.By.Key())
		require.True(t, ok)
		require.Equal(t, s.By, id)
		id, ok = ParseTxnPart(s.By.PartKey(rapid.IntRange(0, math.MaxInt32).Draw(t, "part")))
		require.True(t, ok)
		require.Equal(t, s.By, id)
	})
}

func TestShardRefusesWhatItCouldNotReadBack(t *testing.T) {
	for name, c := range map[string]Change{
		"a token of 54 bits":     {Kind: Put, Fences: []Fence{{Key: "lock", Token: MaxTime + 1}}},
		"a fence without a lock": {Kind: Put, Fences: []Fence{{Token: 1}}},
		"a holder's large token": {Kind: Put, Take: true, Holding: Holding{Session: "s", Token: math.MaxUint64}},
		"a negative lifetime":    {Kind: Put, Expires: -time.Second},
		"no kind":                {},
	} {
		a := newHarness(t, Config{})
		a.submit(1, c)
		require.Equal(t, []Result{{Token: 1, Outcome: Invalid}}, a.got, name)
		require.Empty(t, a.sent, name)
		require.Empty(t, a.disk.byKey, name)
		require.NoError(t, a.Err(), name)
	}
}

func TestLongestTimeoutDoesNotOverflow(t *testing.T) {
	a := newHarness(t, Config{})
	a.after(time.Hour)
	a.do(func() { a.Submit(a.now, 1, "k", Change{Kind: Put}, math.MaxInt64) })
	a.do(func() { a.Read(a.now, 2, "other", false, math.MaxInt64) })
	a.after(time.Millisecond)
	require.Empty(t, a.got, "the operations must still be waiting")
}
