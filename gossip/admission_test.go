package gossip

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/internal/testutil/virtual"
)

func inRing(id ring.RingID, c Config) Config {
	c.RingID, c.Epoch = id, 1
	return c
}

// knownRings returns the rings of the other nodes that p knows.
func (p *peer) knownRings() (ids []ring.RingID) {
	for _, n := range p.Members() {
		if n.ID != p.Self().ID && !slices.Contains(ids, n.RingID) {
			ids = append(ids, n.RingID)
		}
	}
	slices.Sort(ids)
	return ids
}

func TestRingsRefuseEachOther(t *testing.T) { virtual.Test(t, testRingsRefuseEachOther) }

func testRingsRefuseEachOther(t *testing.T) {
	a := start(t, inRing(ringA, testConfig("a")))
	b := start(t, inRing(ringB, testConfig("b")))
	a2 := start(t, inRing(ringA, testConfig("a2", a, b)))
	b2 := start(t, inRing(ringB, testConfig("b2", b, a)))
	waitConverged(t, 10*time.Second, a, a2)
	waitConverged(t, 10*time.Second, b, b2)
	n, err := a.Join([]string{b.Self().GossipAddr})
	require.Zero(t, n)
	require.ErrorIs(t, err, ErrRefused)
	for _, want := range []string{string(ringA), string(ringB), a.Self().GossipAddr, b.Self().GossipAddr} {
		require.ErrorContains(t, err, want)
	}
	const line = "refused a node of another ring"
	for _, p := range []*peer{a, b} {
		eventually(t, 5*time.Second, "a log line on both sides", func() bool { return strings.Contains(p.log.String(), line) })
		text := p.log.String()
		for _, want := range []string{"ring=" + string(p.Self().RingID), "other_ring=", p.Self().GossipAddr} {
			require.Contains(t, text, want)
		}
	}
	// Ten more joins log nothing new.
	for range 10 {
		_, err := a.Join([]string{b.Self().GossipAddr})
		require.ErrorIs(t, err, ErrRefused)
	}
	require.Equal(t, 1, strings.Count(a.log.String(), line))
	require.Equal(t, []ring.RingID{ringA}, a.knownRings())
	require.Equal(t, []ring.RingID{ringB}, b.knownRings())
}

func TestNodeBetweenTwoRingsSettlesForOne(t *testing.T) {
	virtual.Test(t, testNodeBetweenTwoRingsSettlesForOne)
}

func testNodeBetweenTwoRingsSettlesForOne(t *testing.T) {
	a := start(t, inRing(ringA, testConfig("a")))
	b := start(t, inRing(ringB, testConfig("b")))
	a2 := start(t, inRing(ringA, testConfig("a2", a)))
	b2 := start(t, inRing(ringB, testConfig("b2", b)))
	// Start several nodes without a ring, seeded with both rings and with each other.
	var between []*peer
	for i := range 4 {
		seeds := []*peer{a, b, a2, b2}
		between = append(between, start(t, testConfig(fmt.Sprintf("r%d", i), append(slices.Clone(between), seeds[i%2:]...)...)))
	}
	// Every node adopts a ring and knows all other nodes of that ring.
	all := append([]*peer{a, a2, b, b2}, between...)
	eventually(t, 20*time.Second, "every node adopts a ring", func() bool {
		count := map[ring.RingID]int{}
		for _, p := range all {
			count[p.Self().RingID]++
		}
		for _, p := range all {
			alive := 1
			for _, n := range p.Members() {
				if n.ID != p.Self().ID && n.State == Alive && n.RingID == p.Self().RingID {
					alive++
				}
			}
			if p.Self().RingID == "" || alive != count[p.Self().RingID] || len(p.knownRings()) != 1 {
				return false
			}
		}
		return true
	})
	for _, p := range all {
		require.Equal(t, []ring.RingID{p.Self().RingID}, p.knownRings(), p.Self().Name)
		p.mu.Lock()
		told := slices.Clone(p.events)
		p.mu.Unlock()
		for _, n := range told {
			require.Contains(t, []ring.RingID{"", p.Self().RingID}, n.RingID, "no event for a node of the other ring")
		}
	}
}

func TestNodesSeparateWhenRingsDiverge(t *testing.T) {
	virtual.Test(t, testNodesSeparateWhenRingsDiverge)
}

func testNodesSeparateWhenRingsDiverge(t *testing.T) {
	a := start(t, testConfig("a"))
	a2 := start(t, testConfig("a2", a))
	b := start(t, testConfig("b", a))
	b2 := start(t, testConfig("b2", a))
	waitConverged(t, 10*time.Second, a, a2, b, b2)
	// Simulate two groups that bootstrap at the same moment.
	for _, p := range []*peer{a, a2} {
		require.NoError(t, p.SetRing(ringA, 1))
	}
	for _, p := range []*peer{b, b2} {
		require.NoError(t, p.SetRing(ringB, 1))
	}
	eventually(t, 20*time.Second, "the rings separate", func() bool {
		return slices.Equal(a.knownRings(), []ring.RingID{ringA}) && slices.Equal(a2.knownRings(), []ring.RingID{ringA}) &&
			slices.Equal(b.knownRings(), []ring.RingID{ringB}) && slices.Equal(b2.knownRings(), []ring.RingID{ringB})
	})
	require.Contains(t, a.seen("b"), Left)
	// memberlist drops the other ring's nodes too, so nothing more is gossiped about them.
	eventually(t, 30*time.Second, "memberlist drops the other ring", func() bool {
		return a.list.Load().NumMembers() == 2 && a2.list.Load().NumMembers() == 2 && b.list.Load().NumMembers() == 2 && b2.list.Load().NumMembers() == 2
	})
	waitConverged(t, 10*time.Second, a, a2)
	waitConverged(t, 10*time.Second, b, b2)
}

func TestInvalidMetadataIsRefused(t *testing.T) {
	a := start(t, testConfig("a"))
	good, err := encodeMeta(&Node{ID: testID("x"), Name: "x", Role: RoleMember, Boot: 1})
	require.NoError(t, err)
	for name, meta := range map[string][]byte{"empty": nil, "noise": []byte("hello"), "mismatched name": good} {
		c := memberlist.DefaultLocalConfig()
		c.Name, c.BindAddr, c.BindPort, c.LogOutput = name, "127.0.0.1", 0, &buffer{}
		c.Delegate, c.EnableCompression = rawMeta(meta), false
		m, err := memberlist.Create(c)
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, m.Shutdown()) })
		_, err = m.Join([]string{a.Self().GossipAddr})
		require.NoError(t, err, "the joining side has no admission check and sees no error")
		line := "refused a node with unreadable metadata: not a chord-plugin node, or an incompatible version: addr=" + m.LocalNode().Address()
		eventually(t, 5*time.Second, "a log line", func() bool { return strings.Contains(a.log.String(), line) })
	}
	require.Len(t, a.Members(), 1)
	require.Equal(t, 1, a.list.Load().NumMembers())
}

// rawMeta is the delegate of a node that is not a chord-plugin node.
type rawMeta []byte

func (r rawMeta) NodeMeta(int) []byte           { return r }
func (rawMeta) NotifyMsg([]byte)                {}
func (rawMeta) GetBroadcasts(int, int) [][]byte { return nil }
func (rawMeta) LocalState(bool) []byte          { return []byte("noise") }
func (rawMeta) MergeRemoteState([]byte, bool)   {}

func conflictOf(t *testing.T, p *peer) *ConflictError {
	t.Helper()
	select {
	case err := <-p.Conflict():
		var c *ConflictError
		require.ErrorAs(t, err, &c)
		return c
	case <-time.After(10 * time.Second):
		t.Fatalf("%s reported no conflict", p.Self().GossipAddr)
		return nil
	}
}

// second returns the configuration of a different node with the same name.
func second(name string, seeds ...*peer) Config {
	c := testConfig(name, seeds...)
	c.ID = testID(name + ", the second")
	return c
}

func TestDuplicateNameIsReported(t *testing.T) {
	a := start(t, testConfig("a"))
	b := start(t, testConfig("b", a))
	c := start(t, testConfig("c", a))
	waitConverged(t, 10*time.Second, a, b, c)
	t.Run("through a third node", func(t *testing.T) {
		late := start(t, second("b", a))
		err := conflictOf(t, late)
		require.Equal(t, b.Self().ID, err.Node.ID)
		require.EqualError(t, err, fmt.Sprintf("the name %q is taken by node %s at %s; give this node a different name", "b", b.Self().ID.Short(), b.Self().GossipAddr))
	})
	t.Run("directly, and from Join", func(t *testing.T) {
		late := start(t, second("b"))
		_, err := late.Join([]string{b.Self().GossipAddr})
		var conflict *ConflictError
		require.ErrorAs(t, err, &conflict)
		require.Equal(t, b.Self().GossipAddr, conflict.Node.GossipAddr)
		_, err = late.Join([]string{a.Self().GossipAddr})
		require.ErrorAs(t, err, &conflict, "and again")
	})
	t.Run("when the first joins the second", func(t *testing.T) {
		late := start(t, second("b"))
		_, err := b.Join([]string{late.Self().GossipAddr})
		require.NoError(t, err, "the first node is not at fault")
		require.Equal(t, b.Self().ID, conflictOf(t, late).Node.ID)
	})
	waitConverged(t, time.Second, a, b, c)
	require.Empty(t, b.Conflict())
	require.Subset(t, []State{Alive, Suspect}, a.seen("b"), "at worst suspect, on a busy machine")
}

// TestDuplicateIdentityIsReported checks that of two live incarnations exactly one gets a conflict, and the
// other keeps running.
func TestDuplicateIdentityIsReported(t *testing.T) {
	for _, tc := range []struct {
		name      string
		boot      uint64
		returning bool
		ends      string
	}{
		{"a copy next to its original", 2, true, "second"},
		{"an old copy next to its original", 1, true, "second"},
		{"a copy with the same boot", 5, true, "second"},
		{"a later incarnation that was admitted", 6, false, "first"},
		{"an earlier incarnation that resumes", 4, false, "second"},
	} {
		virtual.Run(t, tc.name, func(t *testing.T) {
			a := start(t, testConfig("a"))
			c := testConfig("b", a)
			c.Boot = 5
			first := start(t, c)
			waitConverged(t, 10*time.Second, a, first)
			c.Boot, c.Returning = tc.boot, tc.returning
			second := start(t, c)
			ends, stays := second, first
			if tc.ends == "first" {
				ends, stays = first, second
			}
			err := conflictOf(t, ends)
			require.True(t, err.SameID)
			require.Equal(t, stays.Self().GossipAddr, err.Node.GossipAddr)
			require.ErrorContains(t, err, "duplicate node identity")
			conflict := ends.CheckConflicts()
			require.ErrorAs(t, conflict, new(*ConflictError), "and again")
			for range 3 {
				_, err := stays.Join([]string{ends.Self().GossipAddr, a.Self().GossipAddr})
				require.NotErrorAs(t, err, new(*ConflictError))
				require.NoError(t, stays.CheckConflicts())
			}
			require.Empty(t, stays.Conflict())
			require.NoError(t, ends.Close())
			eventually(t, 15*time.Second, "the others list the surviving incarnation", func() bool {
				return slices.Contains(a.Members(), stays.Self())
			})
		})
	}
}

// TestMarkAdmitted checks that a returning node whose previous incarnation is unresponsive replaces it once
// admitted, and that a copy started afterwards gets a conflict.
func TestMarkAdmitted(t *testing.T) { virtual.Test(t, testMarkAdmitted) }

func testMarkAdmitted(t *testing.T) {
	a := start(t, testConfig("a"))
	b := start(t, testConfig("b", a))
	waitConverged(t, 10*time.Second, a, b)
	require.NoError(t, b.Close()) // restart immediately, while a still considers b alive
	c := testConfig("b", a)
	c.Boot, c.Returning = 2, true
	b = start(t, c)
	<-b.SeedsTried()
	require.NoError(t, b.CheckConflicts())
	require.NoError(t, b.MarkAdmitted())
	eventually(t, 2*time.Second, "b is back", func() bool { return slices.Contains(a.Members(), b.Self()) })
	c.Boot = 3
	copied := start(t, c)
	require.Equal(t, b.Self().GossipAddr, conflictOf(t, copied).Node.GossipAddr)
	require.True(t, slices.Contains(a.Members(), b.Self()))
	require.Empty(t, b.Conflict())
}

func TestNameOfADeadNodeIsFree(t *testing.T) { virtual.Test(t, testNameOfADeadNodeIsFree) }

func testNameOfADeadNodeIsFree(t *testing.T) {
	a := start(t, testConfig("a"))
	b := start(t, testConfig("b", a))
	c := start(t, testConfig("c", a))
	waitConverged(t, 10*time.Second, a, b, c)
	require.NoError(t, b.Close())
	late := start(t, second("b", a)) // immediately, while the others still consider b alive
	eventually(t, 15*time.Second, "the new b is admitted", func() bool {
		return slices.Contains(a.Members(), late.Self()) && slices.Contains(c.Members(), late.Self())
	})
	require.Empty(t, late.Conflict())
}

func TestTakesPrecedence(t *testing.T) {
	early := Node{ID: testID("early"), Started: 1}
	late := Node{ID: testID("late"), Started: 2}
	lateInRing := Node{ID: testID("late"), Started: 2, RingID: ringA, Epoch: 1}
	x, y := Node{ID: testID("x")}, Node{ID: testID("y")}
	require.True(t, takesPrecedence(&early, &late))
	require.False(t, takesPrecedence(&late, &early))
	require.True(t, takesPrecedence(&lateInRing, &early))
	require.False(t, takesPrecedence(&early, &lateInRing))
	require.NotEqual(t, takesPrecedence(&x, &y), takesPrecedence(&y, &x))
}

func TestErrRefusedIsFoundInMemberlistsText(t *testing.T) {
	err := explain(fmt.Errorf("failed to join: %v", fmt.Errorf("%w: because", ErrRefused)))
	require.ErrorIs(t, err, ErrRefused)
	require.NotErrorIs(t, explain(errors.New("no route")), ErrRefused)
}

// TestSupersededNodeStopsAfterPartition partitions a node while a later incarnation is admitted. When the
// partition heals, the old node gets a conflict and the later one stays. Before the later one is admitted,
// the old node gets none.
func TestSupersededNodeStopsAfterPartition(t *testing.T) {
	virtual.Test(t, testSupersededNodeStopsAfterPartition)
}

func testSupersededNodeStopsAfterPartition(t *testing.T) {
	var cut *partitioner
	a := start(t, testConfig("a"))
	c := start(t, testConfig("c", a))
	b := startOver(t, testConfig("b", a), func(w *transport) memberlist.NodeAwareTransport {
		cut = &partitioner{transport: w}
		return cut
	})
	waitConverged(t, 10*time.Second, a, b, c)
	cut.set(func(string) bool { return true })
	conf := testConfig("b", a)
	conf.Boot, conf.Returning = 2, true
	later := start(t, conf)
	<-later.SeedsTried()
	eventually(t, 10*time.Second, "b is no longer alive", func() bool { return a.states()["b"] != Alive })
	require.NoError(t, later.CheckConflicts())
	require.Empty(t, b.Conflict())
	require.NoError(t, later.MarkAdmitted())
	eventually(t, 10*time.Second, "the later incarnation is admitted", func() bool {
		return slices.Contains(a.Members(), later.Self()) && slices.Contains(c.Members(), later.Self())
	})
	cut.set(nil)
	require.Equal(t, later.Self().GossipAddr, conflictOf(t, b).Node.GossipAddr)
	require.NoError(t, b.Close())
	require.NoError(t, later.CheckConflicts())
	require.Empty(t, later.Conflict())
	require.True(t, slices.Contains(a.Members(), later.Self()))
}

// TestOtherIncarnation checks that OtherIncarnation probes the other incarnation at the time of the call.
func TestOtherIncarnation(t *testing.T) {
	a := start(t, testConfig("a"))
	b := start(t, testConfig("b", a))
	waitConverged(t, 10*time.Second, a, b)
	asker := b.Self()
	_, acked := a.OtherIncarnation(&asker)
	require.False(t, acked, "itself")
	asker.Boot++
	_, acked = a.OtherIncarnation(&asker)
	require.False(t, acked, "two processes cannot share an address")
	asker.GossipAddr = "127.0.0.1:1"
	other, acked := a.OtherIncarnation(&asker)
	require.True(t, acked)
	require.Equal(t, b.Self(), other)
	require.NoError(t, b.Close())
	_, acked = a.OtherIncarnation(&asker)
	require.False(t, acked, "b no longer responds")
	asker.ID = testID("unknown")
	_, acked = a.OtherIncarnation(&asker)
	require.False(t, acked)
}

// TestRivalFromBeforeTheRing checks that a rival recorded before this node had a ring causes no conflict
// afterwards, unless it still takes precedence.
func TestRivalFromBeforeTheRing(t *testing.T) {
	ours, theirs := ring.RingID(strings.Repeat("0a", 16)), ring.RingID(strings.Repeat("0b", 16))
	for of, stops := range map[ring.RingID]bool{"": false, theirs: false, ours: true} {
		first, late := start(t, testConfig("b")), start(t, second("b"))
		if a, b := first.Self(), late.Self(); takesPrecedence(&b, &a) { // started within a millisecond
			first, late = late, first
		}
		if of != "" {
			require.NoError(t, first.SetRing(of, 1))
		}
		require.NoError(t, late.SetRing(ours, 1))
		met := first.Self()
		late.Gossip.mu.Lock()
		late.addRival(&met, false)
		late.Gossip.mu.Unlock()
		if stops {
			require.Equal(t, met.ID, conflictOf(t, late).Node.ID)
		} else {
			require.NoError(t, late.CheckConflicts(), "rival in ring %q", of)
		}
	}
}

func TestNodeThatHasJoinedIsNoLongerForeign(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		a := start(t, inRing(ringA, testConfig("a")))
		b := start(t, inRing(ringA, testConfig("b", a)))
		waitConverged(t, 10*time.Second, a, b)
		former, other := b.Self(), b.Self()
		former.RingID = ringB
		other.RingID, other.GossipAddr = ringB+"2", "127.0.0.9:1"
		a.Gossip.mu.Lock()
		a.addForeign(&former)
		a.addForeign(&other)
		a.Gossip.mu.Unlock()
		foreign := a.ForeignNodes()
		require.Len(t, foreign, 1)
		require.Equal(t, other.GossipAddr, foreign[0].GossipAddr)
	})
}
