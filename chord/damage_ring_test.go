package chord

import (
	"bytes"
	"cmp"
	"crypto/rand"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// These tests combine damage with a second fault. It must cost only the keys that it hits.

// rewrite gives a key a new value.
func (v *blockValues) rewrite(t *testing.T, n *Node, key, size int) {
	v[key] = make([]byte, size)
	rand.Read(v[key])
	_, err := n.Put(within(t, testTimeout), fmt.Sprint(key), v[key], backend.PutOptions{})
	require.NoError(t, err)
	require.NoError(t, core.Sleep(t.Context(), time.Second))
}

func (v *blockValues) requireAll(t *testing.T, n *Node) {
	for key := range v {
		v.requireKey(t, n, key, false)
	}
}

func awaitRepair(t *testing.T, nodes ...*Node) {
	for _, n := range nodes {
		n.core.Store.Scrub()
		eventually(t, func() bool { return !n.core.Store.ScrubReport().Running && !n.core.Damaged() }, "the damage is repaired")
	}
}

// One block holds the first and the last key, so its hole includes the other member's hole.
func TestOverlappingHolesAreRepaired(t *testing.T) {
	t.Parallel()
	ringtest.Virtual(t, func(t *testing.T) {
		nodes, values := openWithTables(t, 3)
		values.rewrite(t, nodes[0], 0, 600)
		values.rewrite(t, nodes[0], 9, 600)
		for _, n := range nodes {
			require.NoError(t, n.Close())
		}
		values.flip(t, nodes[0], 0)
		values.flip(t, nodes[1], 5)
		for i, n := range nodes {
			nodes[i] = startAgain(t, n, nodes...)
		}
		eventually(t, nodes[2].health.HasQuorum, "the ring serves")
		verifyDisks(t, nodes[2])
		awaitRepair(t, nodes...)
		values.requireAll(t, nodes[0])
		_, err := nodes[2].List(within(t, testTimeout), backend.ListQuery{})
		require.NoError(t, err)
	})
}

// The intact member has the very cell that the head of the damaged one describes, or a newer one.
func TestDamageIsRepairedBesideALostMember(t *testing.T) {
	t.Parallel()
	for _, missesWrite := range []bool{false, true} {
		ringtest.RunVirtual(t, fmt.Sprint("misses a write: ", missesWrite), func(t *testing.T) {
			nodes, values := openWithTables(t, 3)
			require.NoError(t, nodes[1].Close())
			values.flip(t, nodes[1], 5)
			if missesWrite {
				values.rewrite(t, nodes[0], 5, 5000)
			}
			require.NoError(t, nodes[2].Close())
			nodes[1] = startAgain(t, nodes[1], nodes...)
			awaitRepair(t, nodes[1])
			values.requireAll(t, nodes[0])
		})
	}
}

// loseNewestCopies leaves two members of three. Of those, only the second had the newest value of key 5, and has lost it.
// It returns the previous value.
func loseNewestCopies(t *testing.T, nodes []*Node, values *blockValues) (previous []byte) {
	previous = values[5]
	require.NoError(t, nodes[0].Close())
	values.rewrite(t, nodes[1], 5, 5000)
	require.NoError(t, nodes[2].Close())
	require.NoError(t, nodes[1].Close())
	values.flip(t, nodes[1], 5)
	nodes[1] = startAgain(t, nodes[1], nodes...)
	nodes[0] = startAgain(t, nodes[0], nodes...)
	return previous
}

func TestForcedRemovalNamesWhatDamageCosts(t *testing.T) {
	t.Parallel()
	ringtest.Virtual(t, func(t *testing.T) {
		nodes, values := openWithTables(t, 3)
		previous := loseNewestCopies(t, nodes, values)
		nodes[1].core.Store.Scrub()
		eventually(t, func() bool { return status(t, nodes[0]).NeedsDamaged }, "status admits that keys are unavailable")
		require.True(t, status(t, nodes[0]).Ready(), "the other keys are served")
		_, err := nodes[0].Get(within(t, 30*time.Second), "5", backend.GetOptions{})
		require.ErrorIs(t, err, backend.ErrNoQuorum)

		req := ringadmin.RemoveRequest{Names: []string{nodes[2].cfg.Name}, Force: true, Confirm: true}
		report, err := nodes[0].Remove(within(t, testTimeout), req)
		require.NoError(t, err)
		require.Equal(t, []ringadmin.UnreadableKeys{{Member: nodes[1].cfg.Name, Count: 1, Keys: `"5"`}}, report.Unreadable)
		eventually(t, func() bool { return !status(t, nodes[0]).Halted }, "the removal ends")
		values[5] = previous
		values.requireAll(t, nodes[1])
		require.Contains(t, problems(t, nodes[1]), "keys or ranges of keys: 1")
		require.NotContains(t, problems(t, nodes[1]), `"5"`, "callers who may read no key see the problems")
		require.Equal(t, 1, status(t, nodes[1]).DroppedCount)
		require.Equal(t, `"5"`, status(t, nodes[1]).DroppedKeys)
		eventually(t, func() bool { return !status(t, nodes[0]).NeedsDamaged }, "status calls all keys available")
	})
}

// A sole survivor copies nothing, and could not refill a key afterward.
func TestSoleSurvivorDropsItsDamage(t *testing.T) {
	t.Parallel()
	ringtest.Virtual(t, func(t *testing.T) {
		nodes, values := openWithTables(t, 3)
		for _, n := range nodes {
			require.NoError(t, n.Close())
		}
		values.flip(t, nodes[0], 5)
		survivor := startAgain(t, nodes[0])
		require.NoError(t, core.Sleep(t.Context(), 30*time.Second))
		req := ringadmin.RemoveRequest{Names: []string{nodes[1].cfg.Name, nodes[2].cfg.Name}, Force: true, Confirm: true}
		_, err := survivor.Remove(within(t, testTimeout), req)
		require.NoError(t, err)
		eventually(t, func() bool { return !status(t, survivor).Halted }, "the removal ends")
		require.Equal(t, `"5"`, status(t, survivor).DroppedKeys)
		values.rewrite(t, survivor, 5, 100)
		values.requireAll(t, survivor)
	})
}

// closedRingWithLayeredTables returns three stopped members. Their newest table has only keys 3 and 9.
func closedRingWithLayeredTables(t *testing.T) ([]*Node, *blockValues) {
	nodes, values := openWithTables(t, 3)
	values.rewrite(t, nodes[0], 0, 5000)
	verifyDisks(t, nodes[0])
	values.rewrite(t, nodes[0], 3, 600)
	values.rewrite(t, nodes[0], 9, 600)
	for _, n := range nodes {
		require.NoError(t, n.Close())
	}
	return nodes, values
}

// The repair of the first table must not take away what the second needs to keep its hidden cells, and to name the rest.
func TestForcedRemovalBesideTwoDamagedTables(t *testing.T) {
	t.Parallel()
	ringtest.Virtual(t, func(t *testing.T) {
		nodes, values := closedRingWithLayeredTables(t)
		values.flip(t, nodes[0], 0)
		values.flip(t, nodes[0], 9)
		survivor := startAgain(t, nodes[0])
		require.NoError(t, core.Sleep(t.Context(), 30*time.Second))
		req := ringadmin.RemoveRequest{Names: []string{nodes[1].cfg.Name, nodes[2].cfg.Name}, Force: true, Confirm: true}
		_, err := survivor.Remove(within(t, testTimeout), req)
		require.NoError(t, err)
		eventually(t, func() bool { return !status(t, survivor).Halted }, "the removal ends")
		require.Subset(t, strings.Split(status(t, survivor).DroppedKeys, ", "), []string{`"0"`, `"3"`, `"9"`})
		for _, key := range []int{1, 2, 4, 5, 6, 7, 8} {
			values.requireKey(t, survivor, key, false)
		}
	})
}

// levelWithoutACLNote keeps a ring in the state before its configuration has noted that ACLs are enabled.
const levelWithoutACLNote = ring.BaseLevel - 1

// Until that note exists, the HTTP API would need no token without the record "state".
func TestForcedRemovalLeavesACLsEnabled(t *testing.T) {
	t.Parallel()
	for _, survivors := range []int{1, 2} {
		ringtest.RunVirtual(t, fmt.Sprint(survivors, " survivors"), func(t *testing.T) {
			nodes, _ := openWithTablesAt(t, 3, levelWithoutACLNote)
			var state blockValues
			state[0] = make([]byte, 5000)
			rand.Read(state[0])
			set := []backend.TxnOp{{Verb: backend.VerbSet, Key: "state", Value: state[0]}}
			require.NoError(t, nodes[0].ChangeRecords(within(t, testTimeout), set))
			require.NoError(t, core.Sleep(t.Context(), time.Second))
			req := ringadmin.RemoveRequest{Force: true, Confirm: true}
			for _, n := range nodes[survivors:] {
				req.Names = append(req.Names, n.cfg.Name)
			}
			for _, n := range nodes {
				require.NoError(t, n.Close())
			}
			state.flip(t, nodes[0], 0)
			for i, n := range nodes[:survivors] {
				nodes[i] = startAgain(t, n, nodes[:survivors]...)
			}
			require.NoError(t, core.Sleep(t.Context(), 30*time.Second))
			_, err := nodes[0].Remove(within(t, testTimeout), req)
			require.NoError(t, err)
			eventually(t, func() bool { return !status(t, nodes[0]).Halted }, "the removal ends")

			e, err := nodes[0].Record(within(t, testTimeout), "state", false)
			require.NoError(t, err)
			require.NotNil(t, e)
			require.Equal(t, survivors > 1, bytes.Equal(state[0], e.Value), "an intact copy is preferred")
			change := []backend.TxnOp{{Verb: backend.VerbCAS, Key: "state", Value: []byte("next"), Index: e.ModifyIndex}}
			require.NoError(t, nodes[0].ChangeRecords(within(t, testTimeout), change))
		})
	}
}

// One survivor has lost the record "state". The other never had it, and has damage where it would be.
func TestForcedRemovalLeavesACLsEnabledIfSurvivorsDisagree(t *testing.T) {
	t.Parallel()
	ringtest.Virtual(t, func(t *testing.T) {
		nodes, _ := openWithTablesAt(t, 3, levelWithoutACLNote)
		// The higher node wins between ballots of the same time.
		slices.SortFunc(nodes, func(a, b *Node) int { return cmp.Compare(a.core.ID.Node(), b.core.ID.Node()) })
		var records blockValues
		set := func(i int, name string) {
			records[i] = make([]byte, 200) // so that they share a block
			rand.Read(records[i])
			ops := []backend.TxnOp{{Verb: backend.VerbSet, Key: name, Value: records[i]}}
			require.NoError(t, nodes[0].ChangeRecords(within(t, testTimeout), ops))
			require.NoError(t, core.Sleep(t.Context(), time.Second))
		}
		set(0, "stat")
		set(1, "stated")
		require.NoError(t, nodes[1].Close())
		set(2, "state")
		require.NoError(t, nodes[2].Close())
		require.NoError(t, nodes[0].Close())
		records.flip(t, nodes[0], 2)
		records.wipeTable(t, nodes[1], 0) // with its filter, which would show that the record is absent
		for i, n := range nodes[:2] {
			nodes[i] = startAgain(t, n, nodes[:2]...)
		}
		require.NoError(t, core.Sleep(t.Context(), 30*time.Second))
		req := ringadmin.RemoveRequest{Names: []string{nodes[2].cfg.Name}, Force: true, Confirm: true}
		_, err := nodes[0].Remove(within(t, testTimeout), req)
		require.NoError(t, err)
		eventually(t, func() bool { return !status(t, nodes[0]).Halted }, "the removal ends")

		e, err := nodes[0].Record(within(t, testTimeout), "state", false)
		require.NoError(t, err)
		require.NotNil(t, e)
	})
}

// The survivor reads the record "state" only from its cache, which the repair of another table empties.
func TestForcedRemovalLeavesACLsEnabledIfOnlyCached(t *testing.T) {
	t.Parallel()
	ringtest.Virtual(t, func(t *testing.T) {
		nodes, values := openWithTablesAt(t, 3, levelWithoutACLNote)
		values.rewrite(t, nodes[0], 0, 5000)
		verifyDisks(t, nodes[0]) // causes a compaction now, so that the next two tables stay apart
		var records blockValues
		for i, name := range []string{"earlier", "state"} {
			records[i] = make([]byte, 200) // small enough for the cache
			rand.Read(records[i])
			set := []backend.TxnOp{{Verb: backend.VerbSet, Key: name, Value: records[i]}}
			require.NoError(t, nodes[0].ChangeRecords(within(t, testTimeout), set))
			require.NoError(t, core.Sleep(t.Context(), time.Second))
			nodes[0].core.Store.Scrub() // writes a table, and leaves it out of the block cache
			require.NoError(t, core.Sleep(t.Context(), time.Second))
		}
		for _, n := range nodes[1:] {
			require.NoError(t, n.Close())
		}
		survivor := nodes[0]
		records.flip(t, survivor, 0)
		records.flip(t, survivor, 1)
		require.NoError(t, core.Sleep(t.Context(), 30*time.Second))
		req := ringadmin.RemoveRequest{Names: []string{nodes[1].cfg.Name, nodes[2].cfg.Name}, Force: true, Confirm: true}
		_, err := survivor.Remove(within(t, testTimeout), req)
		require.NoError(t, err)
		eventually(t, func() bool { return !status(t, survivor).Halted }, "the removal ends")

		e, err := survivor.Record(within(t, testTimeout), "state", false)
		require.NoError(t, err)
		require.NotNil(t, e)
	})
}

// The record "state" is in the damaged block, but the heads show that it is a tombstone.
func TestForcedRemovalLeavesACLsDisabled(t *testing.T) {
	t.Parallel()
	ringtest.Virtual(t, func(t *testing.T) {
		nodes, _ := openWithTablesAt(t, 3, levelWithoutACLNote)
		var neighbor blockValues
		neighbor[0] = make([]byte, 200)
		rand.Read(neighbor[0])
		set := []backend.TxnOp{{Verb: backend.VerbSet, Key: "state"}, {Verb: backend.VerbSet, Key: "stated", Value: neighbor[0]}}
		require.NoError(t, nodes[0].ChangeRecords(within(t, testTimeout), set))
		require.NoError(t, nodes[0].ChangeRecords(within(t, testTimeout), []backend.TxnOp{{Verb: backend.VerbDelete, Key: "state"}}))
		require.NoError(t, core.Sleep(t.Context(), time.Second))
		for _, n := range nodes {
			require.NoError(t, n.Close())
		}
		neighbor.flip(t, nodes[0], 0)
		survivor := startAgain(t, nodes[0])
		require.NoError(t, core.Sleep(t.Context(), 30*time.Second))
		req := ringadmin.RemoveRequest{Names: []string{nodes[1].cfg.Name, nodes[2].cfg.Name}, Force: true, Confirm: true}
		_, err := survivor.Remove(within(t, testTimeout), req)
		require.NoError(t, err)
		eventually(t, func() bool { return !status(t, survivor).Halted }, "the removal ends")

		_, stored, err := survivor.core.Store.Load(core.AccessPrefix + "state")
		require.NoError(t, err)
		require.True(t, stored, "a repeated attempt would not need the heads")
		e, err := survivor.Record(within(t, testTimeout), "state", false)
		require.NoError(t, err)
		require.Nil(t, e)
		create := []backend.TxnOp{{Verb: backend.VerbCAS, Key: "state", Value: []byte("{}")}}
		require.NoError(t, survivor.ChangeRecords(within(t, testTimeout), create))
	})
}

// Of two damaged keys, the survivor still reads one from its cache. It does not name that one, so it must keep it.
func TestForcedRemovalKeepsCachedCopy(t *testing.T) {
	t.Parallel()
	ringtest.Virtual(t, func(t *testing.T) {
		nodes, values := openWithTables(t, 3)
		for _, n := range nodes {
			require.NoError(t, n.Close())
		}
		values.flip(t, nodes[0], 2)
		survivor := startAgain(t, nodes[0])
		_, _, err := survivor.core.Store.Load("5")
		require.NoError(t, err)
		values.flip(t, survivor, 5)
		require.NoError(t, core.Sleep(t.Context(), 30*time.Second))
		req := ringadmin.RemoveRequest{Names: []string{nodes[1].cfg.Name, nodes[2].cfg.Name}, Force: true, Confirm: true}
		_, err = survivor.Remove(within(t, testTimeout), req)
		require.NoError(t, err)
		eventually(t, func() bool { return !status(t, survivor).Halted }, "the removal ends")
		require.Equal(t, `"2"`, status(t, survivor).DroppedKeys)
		values.rewrite(t, survivor, 2, 100)
		values.requireAll(t, survivor)
	})
}

// The heads that would name the lost keys are damaged too.
func TestForcedRemovalRefusesUnknownDamage(t *testing.T) {
	t.Parallel()
	ringtest.Virtual(t, func(t *testing.T) {
		nodes, values := openWithTables(t, 3)
		require.NoError(t, nodes[2].Close())
		require.NoError(t, nodes[1].Close())
		flipHeads(t, nodes[1])
		values.flip(t, nodes[1], 5)
		nodes[1] = startAgain(t, nodes[1], nodes...)
		nodes[1].core.Store.Scrub()
		require.NoError(t, core.Sleep(t.Context(), 30*time.Second))
		req := ringadmin.RemoveRequest{Names: []string{nodes[2].cfg.Name}, Force: true, Confirm: true}
		_, err := nodes[0].Remove(within(t, testTimeout), req)
		require.ErrorContains(t, err, "Nothing was changed")
		require.ErrorContains(t, err, "cannot tell which keys")
		values.requireKey(t, nodes[0], 8, false)
	})
}

// Nobody knows of the damage until the survivors copy from each other.
func TestForcedRemovalFindsDamage(t *testing.T) {
	t.Parallel()
	ringtest.Virtual(t, func(t *testing.T) {
		nodes, values := openWithTables(t, 3)
		require.NoError(t, nodes[2].Close())
		values.flip(t, nodes[1], 5)
		require.NoError(t, core.Sleep(t.Context(), 30*time.Second))
		req := ringadmin.RemoveRequest{Names: []string{nodes[2].cfg.Name}, Force: true, Confirm: true}
		report, err := nodes[0].Remove(within(t, testTimeout), req)
		require.NoError(t, err)
		require.Empty(t, report.Unreadable)
		eventually(t, func() bool { return !status(t, nodes[0]).Halted }, "the removal ends")
		awaitRepair(t, nodes[1])
		values.requireAll(t, nodes[1])
	})
}
