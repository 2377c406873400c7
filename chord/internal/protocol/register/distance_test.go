package register

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// newHarnessIn returns a harness for the node self, which is a client unless it is a member of conf.
func newHarnessIn(conf *ring.Configuration, self ring.Node) *harness {
	a := &harness{disk: &cells{byKey: map[string]Cell{}}, now: Now{Wall: wall}}
	cfg := Config{Self: self, Rand: rand.New(rand.NewPCG(1, 2))}
	for _, member := range conf.Nodes() {
		if member == self {
			cfg.Cells = a.disk
		}
	}
	a.Shard = NewShard(cfg, ring.NewPlacement(conf))
	return a
}

// startRead starts a read, and returns the owners that it asks and those that it asks for the value.
func (a *harness) startRead(key string, stale bool) (asked, forValue []ring.Node) {
	a.sent = nil
	a.do(func() { a.Read(a.now, a.nextNumber(), key, stale, 0) })
	for _, env := range a.sent {
		if asked = append(asked, env.To); !env.Msg.Digest {
			forValue = append(forValue, env.To)
		}
	}
	return asked, forValue
}

func TestReadAsksNearestOwners(t *testing.T) {
	const client = 77
	conf := ringOf(5, 5)
	g := ring.NewPlacement(conf).Group("k")
	o := g.Owners()
	reversed := Distances{o[0]: 4, o[1]: 3, o[2]: 2, o[3]: 1, o[4]: 0}
	for name, tc := range map[string]struct {
		distances Distances
		prepare   func(a *harness)
		stale     bool
		want      []ring.Node
	}{
		"no distances":           {want: o[:3]},
		"equal distances":        {distances: Distances{o[0]: 1, o[1]: 1, o[2]: 1, o[3]: 1, o[4]: 1}, want: o[:3]},
		"nearest first":          {distances: reversed, want: []ring.Node{o[4], o[3], o[2]}},
		"ties in owner order":    {distances: Distances{o[0]: 1, o[1]: 1, o[2]: 0, o[3]: 1, o[4]: 0}, want: []ring.Node{o[2], o[4], o[0]}},
		"unlisted owners last":   {distances: Distances{o[3]: 9, o[4]: 9}, want: []ring.Node{o[3], o[4], o[0]}},
		"stale read":             {distances: reversed, stale: true, want: o[4:]},
		"nearest is slow":        {distances: reversed, prepare: func(a *harness) { a.SetSlow(o[4:]) }, want: []ring.Node{o[3], o[2], o[1]}},
		"nearest is unreachable": {distances: reversed, prepare: func(a *harness) { a.Reachable(a.now, o[4], false) }, want: []ring.Node{o[3], o[2], o[1]}},
		"nearest is slow only for others": {distances: reversed, want: []ring.Node{o[4], o[2], o[1]}, prepare: func(a *harness) {
			a.SetSlow(o[3:])
			a.SetNearby(o[4:])
		}},
		"nearby but unreachable": {distances: reversed, want: []ring.Node{o[3], o[2], o[1]}, prepare: func(a *harness) {
			a.SetSlow(o[4:])
			a.SetNearby(o[4:])
			a.Reachable(a.now, o[4], false)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			a := newHarnessIn(conf, client)
			a.SetDistances(tc.distances)
			if tc.prepare != nil {
				tc.prepare(a)
			}
			asked, forValue := a.startRead("k", tc.stale)
			require.Equal(t, tc.want, asked)
			require.Equal(t, tc.want[:1], forValue)
			a.answer()
			require.Len(t, a.got, 1)
			require.Equal(t, Done, a.got[0].Outcome)
		})
	}

	t.Run("an owner reads the value from itself", func(t *testing.T) {
		a := newHarnessIn(conf, o[0])
		a.SetDistances(reversed)
		asked, forValue := a.startRead("k", false)
		require.Equal(t, []ring.Node{o[4], o[3]}, asked)
		require.Empty(t, forValue)
	})

	t.Run("far owners are asked at once if a request was not sent", func(t *testing.T) {
		for _, stale := range []bool{false, true} {
			a := newHarnessIn(conf, client)
			a.SetDistances(reversed)
			a.startRead("k", stale)
			unsent := a.sent[0]
			a.sent = nil
			for range 2 {
				a.do(func() { a.Unsent(a.now, &unsent) })
				require.Len(t, a.sent, len(o), "each owner is asked once")
			}
			a.dropTo(unsent.To)
			a.answer()
			require.Len(t, a.got, 1)
			require.Equal(t, Done, a.got[0].Outcome)
		}
	})

	t.Run("far owners answer if near ones are silent", func(t *testing.T) {
		a := newHarnessIn(conf, client)
		a.SetDistances(reversed)
		a.startRead("k", false)
		a.sent = nil
		a.after(a.cfg.Hedge)
		a.dropTo(o[3], o[4])
		a.answer()
		require.Len(t, a.got, 1)
		require.Equal(t, Done, a.got[0].Outcome)
	})
}

func TestEquallyNearOwnersShareReads(t *testing.T) {
	conf := ringOf(5, 5)
	nodes := conf.Nodes()
	a := newHarnessIn(conf, 77)
	a.SetDistances(Distances{nodes[0]: 0, nodes[1]: 0, nodes[2]: 1, nodes[3]: 1, nodes[4]: 2})
	const keys = 1000
	reads := map[ring.Node]int{}
	for i := range keys {
		asked, _ := a.startRead(fmt.Sprint("k", i), false)
		for _, owner := range asked {
			reads[owner]++
		}
	}
	require.Equal(t, keys, reads[nodes[0]])
	require.Equal(t, keys, reads[nodes[1]])
	require.Greater(t, min(reads[nodes[2]], reads[nodes[3]]), keys/5)
	require.Zero(t, reads[nodes[4]])
}

func TestNearestFirstDoesNotAllocate(t *testing.T) {
	g, d := ring.NewGroup(1, 2, 3, 4, 5), Distances{1: 2, 2: 1, 4: 0}
	require.Zero(t, testing.AllocsPerRun(100, func() { d.nearestFirst(&g) }))
}

// BenchmarkRead runs a client's side of a read in a ring of nine members.
func BenchmarkRead(b *testing.B) {
	conf := ringOf(9, 5)
	ranked := Distances{}
	for i, member := range conf.Nodes() {
		ranked[member] = i % 3
	}
	for _, distances := range []Distances{nil, ranked} {
		b.Run(fmt.Sprintf("distances=%v", distances != nil), func(b *testing.B) {
			a := newHarnessIn(conf, 77)
			a.SetDistances(distances)
			b.ReportAllocs()
			for b.Loop() {
				a.do(func() { a.Read(a.now, 1, "k", false, 0) })
				a.answer()
				a.got = a.got[:0]
			}
		})
	}
}
