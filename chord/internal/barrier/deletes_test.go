package barrier_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
)

// missDelete gives behind a value of testKey, and current the tombstone that has replaced it.
func missDelete(current, behind *member, b register.Ballot) {
	value := newCell()
	value.Accepted.Time = b.Time - 1
	value.Value.Lineage = []register.Past{{Write: value.Accepted, Op: value.Accepted}}
	value.Value.Session, value.Value.Data = "", []byte("deleted")
	lineage := append([]register.Past{{Write: b, Op: b}}, value.Value.Lineage...)
	tombstone := register.Cell{Accepted: b, Value: register.Value{Lineage: lineage}}
	ringtest.WriteCells(behind.t, behind.Core, []register.Write{{Key: testKey, Cell: value}})
	ringtest.WriteCells(current.t, current.Core, []register.Write{{Key: testKey, Cell: tombstone}})
}

// The damaged member may have completed the quorum of a delete. If it came back without the tombstone, it would form a
// quorum for the old value with the member that missed the delete.
func TestRefillRestoresTombstone(t *testing.T) {
	for position := range 2 { // of the member with the tombstone, in the order in which the refill asks
		ringtest.RunVirtual(t, fmt.Sprint(position), func(t *testing.T) {
			var deleted register.Ballot
			members := openNodes(t, ringtest.Options{Members: 3}, func(m *member) {
				if m.Core.Name == "m0" {
					deleted = m.damageDisk()
				}
			})
			damaged, others := members[0], members[1:]
			order := damaged.conf().Nodes()
			slices.SortFunc(others, func(a, b *member) int {
				return slices.Index(order, a.Core.ID.Node()) - slices.Index(order, b.Core.ID.Node())
			})
			current, behind := others[position], others[1-position]
			missDelete(current, behind, deleted)

			damaged.repair.Start()
			ringtest.Eventually(t, func() bool { return !damaged.Core.Damaged() }, "the refill ends")
			require.NoError(t, current.Close())
			require.Empty(t, behind.Get(t, testKey))
		})
	}
}

// A new owner that lacks a tombstone could form a quorum for the old value with an owner that missed the delete.
func TestCopyIncludesTombstones(t *testing.T) {
	a, b := openPair(t)
	a.Put(t, testKey, "deleted")
	a.Delete(t, testKey)
	tombstone := ringtest.Held(t, a.Core, testKey)
	ringtest.DropCells(t, b.Core, []string{testKey})

	copyKeys(a, b)
	copied := ringtest.Held(t, b.Core, testKey)
	require.False(t, copied.Accepted.Less(tombstone.Accepted), "the new owner has no tombstone")
	require.False(t, copied.Live)
}
