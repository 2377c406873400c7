package vote

import (
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/internal/testutil/fuzzseed"
)

// TestValidBatchesCanBeDecoded commits batches with extreme fields on top of each other. A member could not
// start again if it had stored a vote that it cannot decode.
func TestValidBatchesCanBeDecoded(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	w := newWorld(t, 2)
	session, _ := register.ParseSessionKey(w.session(w.A))
	committed := 0
	for range 1000 {
		b := randomBatch(r, []string{session})
		if r.IntN(10) == 0 { // a base with a tag
			w.A.change("key 000", "fenced", register.Change{Kind: register.Put, Fences: []register.Fence{{Key: lockKey, Token: 1}}})
			w.run(w.A, w.B)
		}
		w.now += oneOf(r, 0, time.Millisecond, 2*time.Minute)
		o := w.A.commit(func(_ *operation, dst *register.Batch) { *dst = *b })
		for _, body := range w.A.storedVotes {
			msg, err := DecodeMessage(body)
			require.NoError(t, err)
			require.Equal(t, body, AppendMessage(nil, msg))
		}
		w.exchange(w.A, w.B)
		require.Equal(t, b.Valid(), o.outcome == register.Done, "%v", o.outcome)
		if o.outcome == register.Done {
			committed++
		}
	}
	require.Greater(t, committed, 200)
}

func oneOf[T any](r *rand.Rand, choices ...T) T { return choices[r.IntN(len(choices))] }

// randomBatch returns a batch whose fields are at their limits, and sometimes beyond.
func randomBatch(r *rand.Rand, sessions []string) *register.Batch {
	b, beyond := &register.Batch{Sessions: sessions}, r.IntN(4) == 0
	number := func(limit uint64) uint64 {
		if beyond {
			return oneOf(r, 0, 1, limit, limit+1)
		}
		return oneOf(r, 0, 1, limit)
	}
	for i := range number(register.MaxTags) {
		b.Fences = append(b.Fences, register.Fence{Key: strings.Repeat("f", int(i)), Token: number(math.MaxUint64)})
	}
	for i := range oneOf(r, 1, 2, 3, 3, number(register.MaxBatchKeys-1)) {
		a := register.Access{Key: fmt.Sprintf("key %03d", i)}
		if r.IntN(4) > 0 {
			a.Change = &register.Change{
				Kind: register.Kind(r.IntN(20)), Data: make([]byte, oneOf(r, 0, 1, 200)), Flags: number(math.MaxUint64), Expires: time.Duration(number(math.MaxInt64)),
				Take: oneOf(r, true, false), Remove: r.IntN(4) == 0, Fresh: oneOf(r, true, false), Fences: b.Fences,
				Holding: register.Holding{
					Session: oneOf(r, "", sessions[0]), Holders: number(math.MaxUint64), Token: number(register.MaxTime),
					Over: oneOf(r, true, false), Delete: oneOf(r, true, false),
				},
			}
		}
		b.Accesses = append(b.Accesses, a)
	}
	return b
}

func TestDecodeMessageRejects(t *testing.T) {
	for _, m := range sampleMessages() {
		body := AppendMessage(nil, &m)
		for n := range body {
			_, err := DecodeMessage(body[:n])
			require.Error(t, err, "the first %d bytes of kind %d", n, m.Kind)
		}
		_, err := DecodeMessage(append(body, 0))
		require.ErrorContains(t, err, "trailing bytes")
	}
	written := func(m *Message) *register.Value { return m.Bundle.Claims[0].Value }
	for _, c := range []struct {
		want   string
		damage func(m *Message)
	}{
		{"the kind is missing", func(m *Message) { m.Kind = 0 }},
		{"the position is missing", func(m *Message) { m.Kind = MsgPosition }},
		{"out of range", func(m *Message) { m.Kind = MsgReceipt + 1 }},
		{"out of range", func(m *Message) { m.Kind, m.Position = MsgPosition, NoVote+1 }},
		{"out of range", func(m *Message) { m.Ballot.Time = register.MaxTime + 1 }},
		{"out of range", func(m *Message) { m.Bundle.Members = []ring.Node{1, 2, 3, 4, 5, 6} }},
		{"out of range", func(m *Message) { m.Bundle.Fences = make([]register.Fence, register.MaxTags+1) }},
		{"out of range", func(m *Message) { m.Bundle.Claims = make([]register.Claim, register.MaxBatchKeys+1) }},
		{"there are no members", func(m *Message) { m.Bundle.Members, m.Bundle.Fences = nil, nil }},
		{"the scope has no keys", func(m *Message) { m.Bundle.Scope = &Scope{Layout: 1} }},
		{"not among the members", func(m *Message) { m.Bundle.Scope = &Scope{Layout: 1, Groups: []uint64{8}} }},
		{"not sorted", func(m *Message) { m.Bundle.Members = []ring.Node{2, 2} }},
		{"claimed twice", func(m *Message) { m.Bundle.Claims[1].Key = m.Bundle.Claims[0].Key }},
		{"writes nothing", func(m *Message) { m.Bundle.Claims[0].Value = nil }},
		{"does not have the bundle's ballot", func(m *Message) { m.Ballot.Time++ }},
		{"a tag or an intent", func(m *Message) { written(m).Intent = &register.Intent{} }},
		{"lineage is out of order", func(m *Message) { written(m).Lineage[1].Write = m.Ballot }},
	} {
		m := sampleMessages()[0]
		c.damage(&m)
		_, err := DecodeMessage(AppendMessage(nil, &m))
		require.ErrorContains(t, err, c.want)
	}
}

// FuzzDecodeMessage also gives a member whatever can be decoded.
func FuzzDecodeMessage(all *testing.F) {
	f := fuzzseed.Of(all)
	for _, m := range sampleMessages() {
		f.Add(AppendMessage(nil, &m))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		m, err := DecodeMessage(b)
		if err != nil {
			return
		}
		again, err := DecodeMessage(AppendMessage(nil, m))
		require.NoError(t, err)
		require.Equal(t, m, again)

		w := newWorld(t, 2)
		require.NoError(t, w.A.Step(w.B.self, b))
		w.exchange(w.A, w.B)
	})
}

func FuzzStatus(all *testing.F) {
	f := fuzzseed.Of(all)
	f.Add(appendStatus(nil, &sampleStatus))
	f.Fuzz(func(t *testing.T, b []byte) {
		s, err := statusOf(&register.Value{Live: true, Data: b})
		if err != nil {
			return
		}
		again, err := statusOf(&register.Value{Live: true, Data: appendStatus(nil, &s)})
		require.NoError(t, err)
		require.Equal(t, s, again)
	})
}

func FuzzStatusKey(all *testing.F) {
	f := fuzzseed.Of(all)
	f.Add(statusKey(sampleBallot))
	f.Fuzz(func(t *testing.T, key string) {
		ballot, ok := parseStatusKey(key)
		require.Equal(t, ok, statusKey(ballot) == key && ballot.Time <= register.MaxTime)
		require.Equal(t, key == statusKey(sampleBallot), ok && ballot == sampleBallot)
	})
}
