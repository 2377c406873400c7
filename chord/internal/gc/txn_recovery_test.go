package gc

import (
	"testing"
	"time"
	"uuid"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/session"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/txn"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// A transaction that cannot be finished does not block the collection of other transactions' tombstones.
func TestStuckTransactionDoesNotBlockCollection(t *testing.T) {
	n := ringtest.Open(t, ringtest.Options{Members: 1, Txns: txn.Config{Timeout: 10 * time.Millisecond}}, attach)[0]
	n.gc.opts.TombstoneAge = 10 * time.Millisecond
	n.gc.Start()
	ctx := ringtest.Within(t, ringtest.Timeout)
	r := n.Replica.Registers(ctx)
	id := txn.ID{Start: register.Ballot{Time: 1}}
	_, err := r.Change(id.Key(), register.Change{Kind: register.Put, Data: []byte("a future version's format")})
	require.NoError(t, err)
	s := newTxnRecovery(n.gc, core.NewLimiter(4<<20))
	ringtest.Eventually(t, func() bool { _, err := s.scanPage(ctx); return err != nil }, "recovery did not fail on the unreadable status")
	_, err = n.SetAll(ctx, "", "a", "b")
	require.NoError(t, err)
	ringtest.Eventually(t, func() bool { return ringtest.CountCells(t, n.Core, register.TxnPrefix) == 1 }, "the finished transaction's status was not collected")
	v, err := r.Read(id.Key())
	require.NoError(t, err)
	require.True(t, v.Live)
}

// A long outage of an owner can leave more tombstones than sightings holds. Each pass then collects as many
// as it can track, and scans continue without delay.
func TestBacklogOfTombstones(t *testing.T) {
	const many, known, page = 2000, 300, 100
	n := openRing(t, 1)[0]
	ctx := ringtest.Within(t, ringtest.Timeout)
	r := n.Replica.Registers(ctx)
	addTombstones := func(first, last int) {
		require.NoError(t, r.Each(last-first, func(i int) error {
			key := txn.ID{Start: register.Ballot{Time: uint64(1 + first + i)}}.Key()
			_, err := r.Change(key, register.Change{Kind: register.Put})
			if err == nil {
				_, err = r.Change(key, register.Change{Kind: register.Delete})
			}
			return err
		}))
	}
	s := newTxnRecovery(n.gc, core.NewLimiter(64<<20))
	s.page, s.age, s.tombstoneGC.capacity = page, 1, known
	addTombstones(0, known)
	for first := true; first || s.after != ""; first = false {
		more, err := s.scanPage(ctx)
		require.NoError(t, err)
		require.False(t, more, "all tombstones fit in sightings")
	}
	require.Len(t, s.tombstoneGC.sightings, known)
	addTombstones(known, many)
	left := many
	for pass := 1; left > 0; pass++ {
		require.LessOrEqual(t, pass, 1+(many+known-1)/known, "%d are left", left)
		for more := true; more || s.after != ""; {
			var err error
			more, err = s.scanPage(ctx)
			require.NoError(t, err)
			if left > 2*known && s.after != "" && pass > 1 {
				require.True(t, more)
			}
			require.LessOrEqual(t, len(s.tombstoneGC.sightings), known)
		}
		left = ringtest.CountCells(t, n.Core, register.TxnPrefix)
	}
}

// Recovery skips its scan while there are no statuses or sessions and nothing is written.
func TestRecoveryScanIsSkippedWithoutWrites(t *testing.T) {
	t.Parallel()
	n := openRing(t, 1)[0]
	s := newTxnRecovery(n.gc, core.NewLimiter(1<<30))
	scanned := func() bool {
		before := s.tombstoneGC.passes
		_, err := s.scanPage(t.Context())
		require.NoError(t, err)
		return s.tombstoneGC.passes > before
	}
	require.True(t, scanned())
	ringtest.Eventually(t, func() bool { return !scanned() }, "scans are never skipped")
	_, err := session.Create(n.Replica.Registers(ringtest.Within(t, ringtest.Timeout)), uuid.NewV4().String(), register.Session{TTL: time.Hour})
	require.NoError(t, err)
	for range 3 {
		require.True(t, scanned(), "a session exists, so the scan must run")
	}
}

// While a member is down, recovery reads the status of a vote once. It reads them all again when that one returns.
func TestStatusesAreParkedWhileAMemberIsDown(t *testing.T) {
	t.Parallel()
	nodes := openRing(t, 3)
	n, ctx := nodes[0], t.Context()
	require.NoError(t, nodes[2].Close())
	ringtest.Eventually(t, func() bool {
		return n.Core.Peers.Usable(nodes[1].Core.ID.Node()) && !n.Core.Peers.Usable(nodes[2].Core.ID.Node())
	}, "the member does not count as down")
	b := register.Ballot{Time: register.Timestamp(time.Now().Add(-time.Minute)), Node: 1}
	var writes []register.Write
	for _, key := range append(ringtest.Keys(register.VotePrefix, 25), register.SessionKey("ended")) {
		writes = append(writes, register.Write{Key: key, Cell: register.Cell{Accepted: b, Value: register.Value{Lineage: []register.Past{{Write: b}}}}})
	}
	ringtest.WriteCells(t, n.Core, writes)
	s := newTxnRecovery(n.gc, core.NewLimiter(1<<30))
	for s.page = 10; s.tombstoneGC.passes == 0; {
		_, err := s.scanPage(ctx)
		require.NoError(t, err)
	}
	s.page = recoveryPageSize
	page, err := s.readPage(ctx)
	require.NoError(t, err)
	require.Len(t, page.Cells, 1, "only the session")

	require.True(t, s.parked.update(n.Core.State().Placement, func(ring.Node) bool { return true }))
	page, err = s.readPage(ctx)
	require.NoError(t, err)
	require.Len(t, page.Cells, len(writes))
}
