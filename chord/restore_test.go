package chord

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/restore"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// TestRestore checks that the ring serves nothing until a restore completes, and that an interrupted
// restore can be run again or is rolled back.
func TestRestore(t *testing.T) { ringtest.Virtual(t, testRestore) }

func testRestore(t *testing.T) {
	nodes := openRing(t, 3)
	there := newInstance(nodes[1])
	ctx := within(t, testTimeout)
	s, err := nodes[0].CreateSession(ctx, backend.SessionOptions{})
	require.NoError(t, err)
	_, err = nodes[0].Txn(ctx, []backend.TxnOp{{Verb: backend.VerbLock, Key: "old", Session: s.ID}})
	require.NoError(t, err)

	entries := func(n int, then func() error) func(take func(*backend.Entry) error) error {
		return func(take func(*backend.Entry) error) error {
			for i := range n {
				if err := take(&backend.Entry{Key: fmt.Sprintf("k/%04d", i), Value: []byte{byte(i)}, Flags: uint64(i)}); err != nil {
					return err
				}
			}
			return then()
		}
	}
	none := func() error { return nil }
	_, err = nodes[0].Restore(ctx, ringadmin.RestoreOptions{}, entries(1, none))
	require.ErrorContains(t, err, "the ring holds keys; nothing was changed")
	require.Empty(t, nodes[0].core.State().Placement.Configuration().Restoring)

	cut := errors.New("cut off")
	_, err = nodes[0].Restore(ctx, ringadmin.RestoreOptions{Replace: true}, entries(100, func() error {
		eventually(t, func() bool { return nodes[1].core.State().Placement.Configuration().Restoring != "" }, "the other member learns of the new state")
		_, err := there.Get(ctx, "k/0000", backend.GetOptions{})
		require.ErrorIs(t, err, backend.ErrNotReady)
		return cut
	}))
	require.ErrorIs(t, err, cut)
	_, err = there.Put(ctx, "k/0000", nil, backend.PutOptions{})
	require.ErrorContains(t, err, "the ring serves nothing until its snapshot is restored")
	require.NotEmpty(t, problems(t, nodes[2]))
	require.True(t, status(t, nodes[2]).Halted)
	during := nodes[2].core.State()

	n, err := nodes[2].Restore(ctx, ringadmin.RestoreOptions{}, entries(500, none))
	require.NoError(t, err)
	require.Equal(t, 500, n)
	require.False(t, status(t, nodes[2]).Halted)
	require.NotEmpty(t, nodes[2].health.Problems(during), "a state captured during the restore should still report it")
	page, err := there.List(ctx, backend.ListQuery{Values: true})
	require.NoError(t, err)
	require.Len(t, page.Items, 500)
	require.Equal(t, []byte{232}, page.Items[500-12].Entry.Value[:1]) // 488 as a byte
	require.Greater(t, page.Items[0].Entry.ModifyIndex, s.CreateIndex)
	all, err := nodes[0].Sessions(ctx)
	require.NoError(t, err)
	require.Empty(t, all)

	// A failed restore into an empty ring leaves the ring empty.
	n, err = nodes[0].Restore(ctx, ringadmin.RestoreOptions{Replace: true}, entries(0, none))
	require.NoError(t, err)
	require.Zero(t, n)
	_, err = nodes[0].Restore(ctx, ringadmin.RestoreOptions{}, entries(50, func() error { return cut }))
	require.ErrorIs(t, err, cut)
	page, err = there.List(ctx, backend.ListQuery{})
	require.NoError(t, err)
	require.Empty(t, page.Items)
}

// TestRestoreOverwritesMinorityWrite checks that a write that only one owner accepted cannot be chosen
// after a restore.
func TestRestoreOverwritesMinorityWrite(t *testing.T) {
	ringtest.Virtual(t, testRestoreOverwritesMinorityWrite)
}

func testRestoreOverwritesMinorityWrite(t *testing.T) {
	nodes := openRing(t, 3)
	at := register.Ballot{Time: register.Timestamp(time.Now()), Node: nodes[2].core.ID.Node()}
	value := register.Value{Live: true, Data: []byte("unacknowledged"), Create: at.Time, Lineage: []register.Past{{Write: at}}}
	ringtest.WriteCells(t, nodes[2].core, []register.Write{{Seq: 1, Key: "leftover", Cell: register.Cell{Accepted: at, Value: value}}})

	_, err := nodes[0].Restore(within(t, 3*testTimeout), replaceAll, backup("saved", nil))
	require.NoError(t, err)
	superseded := 0
	for _, n := range nodes {
		cell, _, err := n.core.Store.Load("leftover")
		require.NoError(t, err)
		if at.Less(cell.Accepted) && !cell.Value.Live {
			superseded++
		}
	}
	require.GreaterOrEqual(t, superseded, 2, "owners with a newer tombstone")
}

// TestMemberThatMissedARestoreRevivesNoWrite leaves a write at one member only, which is down during a restore and is
// afterward part of every quorum.
func TestMemberThatMissedARestoreRevivesNoWrite(t *testing.T) {
	ringtest.Virtual(t, func(t *testing.T) {
		nodes := openMembers(t, 3, 3, func(_ int, cfg *Config) { cfg.Memory, cfg.DataDir = false, t.TempDir() })
		awaitMembers(t, nodes, "m0", "m1", "m2")
		suspendRepair(t, nodes)
		put(t, nodes[0], "old", "acknowledged")
		at := register.Ballot{Time: register.Timestamp(time.Now()), Node: nodes[2].core.ID.Node()}
		value := register.Value{Live: true, Data: []byte("unacknowledged"), Create: at.Time, Lineage: []register.Past{{Write: at}}}
		ringtest.WriteCells(t, nodes[2].core, []register.Write{{Seq: 1, Key: "leftover", Cell: register.Cell{Accepted: at, Value: value}}})
		closeAndAwaitDead(t, nodes[0], nodes[2])

		_, err := nodes[0].Restore(within(t, 3*testTimeout), replaceAll, backup("saved", nil))
		require.NoError(t, err)
		put(t, nodes[0], "new", "later")
		nodes[2] = startAgain(t, nodes[2], nodes...)
		waitReady(t, nodes[2])
		eventually(t, func() bool { return status(t, nodes[2]).Epoch == status(t, nodes[0]).Epoch }, "the member catches up")
		closeAndAwaitDead(t, nodes[0], nodes[1])

		require.Equal(t, map[string]int{"saved": backupKeys, "later": 1}, countByValue(t, hostAt(t, nodes[2])))
	})
}

func TestRestoreAtAClientWhileAMemberIsDown(t *testing.T) {
	ringtest.Virtual(t, testRestoreAtAClientWhileAMemberIsDown)
}

func testRestoreAtAClientWhileAMemberIsDown(t *testing.T) {
	nodes := openRing(t, 3)
	client := openNode(t, Config{Name: "client", Role: RoleClient, Seeds: []string{nodes[0].GossipAddr()}})
	waitReady(t, client)
	put(t, client, "old", "old")
	require.NoError(t, nodes[2].Close())
	_, missed, err := client.RestoreWithRecords(within(t, 3*testTimeout), replaceAll, backup("saved", nil), nil)
	require.NoError(t, err)
	require.Contains(t, missed, "m2")
	require.Equal(t, map[string]int{"saved": backupKeys}, countByValue(t, hostAt(t, client)))
}

// TestClientTransactionAcrossRingChanges checks that a client's transaction survives ring changes, unless
// the client skips an epoch, which may have belonged to a restore.
func TestClientTransactionAcrossRingChanges(t *testing.T) {
	ringtest.Virtual(t, testClientTransactionAcrossRingChanges)
}

func testClientTransactionAcrossRingChanges(t *testing.T) {
	nodes := openRing(t, 3)
	client := openNode(t, Config{Name: "client", Role: RoleClient, Seeds: []string{nodes[0].GossipAddr()}})
	waitReady(t, client)
	ctx := within(t, 3*testTimeout)
	begin := func() backend.Tx {
		tx, err := client.Begin(ctx, backend.TxOptions{})
		require.NoError(t, err)
		require.NoError(t, tx.Put(ctx, "k", nil, backend.PutOptions{}))
		return tx
	}
	tx := begin()
	awaitMembers(t, append(nodes, join(t, nodes[0], "m3")...), "m0", "m1", "m2", "m3")
	epoch := nodes[0].core.State().Placement.Configuration().Epoch
	eventually(t, func() bool { return client.core.State().Placement.Configuration().Epoch == epoch }, "the client follows")
	require.NoError(t, tx.Commit(ctx))

	tx = begin()
	later := client.core.State().Placement.Configuration().Restore("unseen").Restore("")
	require.NoError(t, client.membership.Enter(ctx, []*ring.Configuration{later}))
	require.ErrorIs(t, tx.Commit(ctx), backend.ErrTxnConflict)
}

// backupKeys is the number of keys in a backup.
const backupKeys = 12

// backup returns entries that all have one value. It calls midway, if not nil, after half of them.
func backup(value string, midway func() error) func(take func(*backend.Entry) error) error {
	return func(take func(*backend.Entry) error) error {
		for i := range backupKeys {
			if i == backupKeys/2 && midway != nil {
				if err := midway(); err != nil {
					return err
				}
			}
			if err := take(&backend.Entry{Key: fmt.Sprintf("app/%02d", i), Value: []byte(value)}); err != nil {
				return err
			}
		}
		return nil
	}
}

// countByValue counts the keys that a host sees, by value.
func countByValue(t *testing.T, host *Instance) map[string]int {
	t.Helper()
	page, err := host.List(within(t, testTimeout), backend.ListQuery{Values: true})
	require.NoError(t, err)
	counts := map[string]int{}
	for _, it := range page.Items {
		counts[string(it.Entry.Value)]++
	}
	return counts
}

// startStalledRestore starts a restore that blocks midway. Calling resume lets the restore continue, or
// makes it fail with the given error, and returns the restore's result.
func startStalledRestore(t *testing.T, n *Node, opts ringadmin.RestoreOptions) (resume func(error) error) {
	ctx := within(t, 3*testTimeout)
	stalled, resumed, ended := make(chan struct{}), make(chan error, 1), make(chan error, 1)
	go func() {
		_, err := n.Restore(ctx, opts, backup("stalled", func() error {
			close(stalled)
			select {
			case err := <-resumed:
				return err
			case <-ctx.Done():
				return ctx.Err()
			}
		}))
		ended <- err
	}()
	select {
	case <-stalled:
	case err := <-ended:
		t.Fatalf("the restore ended before it stalled: %v", err)
	}
	return func(err error) error {
		resumed <- err
		return <-ended
	}
}

// TestOvertakenRestoreChangesNothing starts a second restore while the first one hangs. The second
// restore's keys and later writes must survive, regardless of how the first one ends.
func TestOvertakenRestoreChangesNothing(t *testing.T) {
	ringtest.Virtual(t, testOvertakenRestoreChangesNothing)
}

func testOvertakenRestoreChangesNothing(t *testing.T) {
	nodes := openRing(t, 3)
	host := hostAt(t, nodes[2])
	for name, c := range map[string]struct {
		second *Node
		first  error
		midway bool // the first restore ends while the second one runs
	}{
		"resumes afterward":                          {second: nodes[1]},
		"fails afterward":                            {second: nodes[1], first: errors.New("connection reset")},
		"fails during the second":                    {second: nodes[1], first: errors.New("connection reset"), midway: true},
		"resumes at the same node":                   {second: nodes[0]},
		"resumes during the second at the same node": {second: nodes[0], midway: true},
	} {
		ctx := within(t, 3*testTimeout)
		_, err := nodes[0].Restore(ctx, ringadmin.RestoreOptions{Replace: true}, func(func(*backend.Entry) error) error { return nil })
		require.NoError(t, err, name)

		resume := startStalledRestore(t, nodes[0], ringadmin.RestoreOptions{})
		keys, err := c.second.Restore(ctx, ringadmin.RestoreOptions{}, backup("second", func() error {
			if c.midway {
				require.Error(t, resume(c.first), name)
			}
			return nil
		}))
		require.NoError(t, err, name)
		require.Equal(t, backupKeys, keys, name)
		_, err = host.Put(ctx, "later", []byte("later"), backend.PutOptions{})
		require.NoError(t, err, name)
		if !c.midway {
			require.Error(t, resume(c.first), name)
		}
		require.Equal(t, map[string]int{"second": backupKeys, "later": 1}, countByValue(t, host), name)
	}
}

var replaceAll = ringadmin.RestoreOptions{Replace: true}

// TestTransactionEndsWithRestore checks that a transaction that was open when a restore began can neither
// read nor commit, during or after the restore.
func TestTransactionEndsWithRestore(t *testing.T) {
	ringtest.Virtual(t, testTransactionEndsWithRestore)
}

func testTransactionEndsWithRestore(t *testing.T) {
	nodes := openRing(t, 3)
	host, ctx := hostAt(t, nodes[2]), within(t, 3*testTimeout)
	begin := func() backend.Tx {
		tx, err := host.Begin(ctx, backend.TxOptions{})
		require.NoError(t, err)
		require.NoError(t, tx.Put(ctx, "app/00", []byte("stale"), backend.PutOptions{}))
		return tx
	}
	refused := func(tx backend.Tx) error {
		_, err := tx.Get(ctx, "app/11")
		require.ErrorIs(t, err, backend.ErrTxnConflict)
		require.ErrorContains(t, tx.Commit(ctx), "a restore of a snapshot took over the ring after the transaction began")
		return nil
	}
	during, after, abandoned := begin(), begin(), begin()
	_, err := nodes[0].Restore(ctx, replaceAll, backup("saved", func() error {
		eventually(t, func() bool { return status(t, nodes[2]).Halted }, "the host's node knows of the restore")
		return refused(during)
	}))
	require.NoError(t, err)
	require.NoError(t, refused(after))
	require.NoError(t, abandoned.Rollback(ctx))
	require.Equal(t, map[string]int{"saved": backupKeys}, countByValue(t, host))
}

// TestAdmittedOperationsEndWithRestore checks that an operation that was admitted before a restore and runs
// after it fails and changes nothing.
func TestAdmittedOperationsEndWithRestore(t *testing.T) {
	ringtest.Virtual(t, testAdmittedOperationsEndWithRestore)
}

func testAdmittedOperationsEndWithRestore(t *testing.T) {
	nodes := openRing(t, 3)
	n, ctx := nodes[2], within(t, 3*testTimeout)
	admitted, err := n.core.BindTerm(ctx, "")
	require.NoError(t, err)
	_, err = n.Restore(ctx, replaceAll, backup("saved", nil))
	require.NoError(t, err)

	set := []backend.TxnOp{{Verb: backend.VerbSet, Key: "app/00"}, {Verb: backend.VerbSet, Key: "app/01"}}
	for name, do := range map[string]func() (any, error){
		"put":     func() (any, error) { return n.Put(admitted, "app/00", nil, backend.PutOptions{}) },
		"delete":  func() (any, error) { return nil, n.Delete(admitted, "app/00", backend.DeleteOptions{}) },
		"pop":     func() (any, error) { return n.PopItem(admitted) },
		"get":     func() (any, error) { return n.Get(admitted, "app/00", backend.GetOptions{}) },
		"list":    func() (any, error) { return n.List(admitted, backend.ListQuery{}) },
		"txn":     func() (any, error) { return n.Txn(admitted, set) },
		"session": func() (any, error) { return n.CreateSession(admitted, backend.SessionOptions{}) },
		"records": func() (any, error) { return nil, n.ChangeRecords(admitted, set) },
	} {
		_, err := do()
		require.ErrorIs(t, err, backend.ErrNotReady, name)
		require.ErrorContains(t, err, "a restore of a snapshot took over the ring", name)
	}
	require.Equal(t, map[string]int{"saved": backupKeys}, countByValue(t, hostAt(t, n)))
}

// TestWaitingPutEndsWithRestore checks that a put that is waiting for a quorum when a restore begins is not
// retried afterward.
func TestWaitingPutEndsWithRestore(t *testing.T) { ringtest.Virtual(t, testWaitingPutEndsWithRestore) }

func testWaitingPutEndsWithRestore(t *testing.T) {
	var blocked, tried atomic.Bool
	nodes := openMembers(t, 3, 3, func(_ int, cfg *Config) {
		cfg.dropMessage = func(m register.Message) bool {
			lost := m.Key == "waiting" && blocked.Load()
			tried.CompareAndSwap(false, lost)
			return lost
		}
	})
	for _, n := range nodes {
		waitReady(t, n)
	}
	host, ctx := hostAt(t, nodes[2]), within(t, 3*testTimeout)
	blocked.Store(true)
	ended := make(chan error, 1)
	go func() {
		_, err := host.Put(ctx, "waiting", []byte("stale"), backend.PutOptions{})
		ended <- err
	}()
	eventually(t, tried.Load, "the put is in flight")
	_, err := nodes[0].Restore(ctx, replaceAll, backup("saved", nil))
	require.NoError(t, err)
	blocked.Store(false)
	require.Contains(t, []backend.Code{backend.NotReady, backend.UnknownOutcome}, backend.CodeOf(<-ended))
	require.Equal(t, map[string]int{"saved": backupKeys}, countByValue(t, host))
}

// TestRestoreFencesOffEarlierHolders covers a lock holder that does not yet know that a restore has ended
// its session.
func TestRestoreFencesOffEarlierHolders(t *testing.T) {
	ringtest.Virtual(t, testRestoreFencesOffEarlierHolders)
}

func testRestoreFencesOffEarlierHolders(t *testing.T) {
	nodes := openRing(t, 3)
	host, ctx := hostAt(t, nodes[2]), within(t, 3*testTimeout)
	lock := func() backend.PutOptions {
		held, err := host.Lock(ctx, backend.LockOptions{Key: "leader", Own: backend.SessionOptions{TTL: time.Hour, LockDelay: time.Millisecond}})
		require.NoError(t, err)
		require.NoError(t, host.Fence(ctx, backend.FenceOf(held)))
		return backend.PutOptions{Fence: backend.FenceOf(held)}
	}
	earlier := lock()
	_, err := nodes[0].Restore(ctx, replaceAll, backup("saved", nil))
	require.NoError(t, err)
	_, err = host.Put(ctx, "app/00", []byte("stale"), earlier)
	require.ErrorIs(t, err, backend.ErrFenced)
	require.Equal(t, map[string]int{"saved": backupKeys}, countByValue(t, host))
	_, err = host.Put(ctx, "app/00", []byte("new"), lock())
	require.NoError(t, err)
}

// racingRing lets a host write after a restore has checked that the ring is empty, but before it halts the
// ring.
type racingRing struct {
	restore.Ring
	race func()
}

func (r *racingRing) Propose(cur *ring.Configuration, name string) error {
	if race := r.race; race != nil {
		r.race = nil
		race()
	}
	return r.Ring.Propose(cur, name)
}

func TestRestoreRefusesKeyWrittenAtTheLastMoment(t *testing.T) {
	ringtest.Virtual(t, testRestoreRefusesKeyWrittenAtTheLastMoment)
}

func testRestoreRefusesKeyWrittenAtTheLastMoment(t *testing.T) {
	nodes := openRing(t, 3)
	r := &racingRing{nodes[0].snapshot.RestoreRing(within(t, 3*testTimeout)), func() { put(t, nodes[1], "mine", "acknowledged") }}
	_, err := restore.Run(r, restore.Request{Name: "racing", Entries: backup("saved", nil)})
	require.ErrorContains(t, err, "the ring holds keys; nothing was changed")
	require.Equal(t, map[string]int{"acknowledged": 1}, countByValue(t, hostAt(t, nodes[0])))
}

// TestRestoreRechecksAfterInterruptedCheck checks that a restore that died before it verified that the ring
// is empty does not entitle the next restore to delete keys.
func TestRestoreRechecksAfterInterruptedCheck(t *testing.T) {
	ringtest.Virtual(t, testRestoreRechecksAfterInterruptedCheck)
}

func testRestoreRechecksAfterInterruptedCheck(t *testing.T) {
	nodes := openRing(t, 3)
	n, ctx := nodes[0], within(t, 3*testTimeout)
	put(t, n, "mine", "acknowledged")
	require.NoError(t, n.membership.ProposeRestore(n.core.State().Placement.Configuration(), "dead, checking"))
	eventually(t, func() bool { return status(t, n).Halted }, "the ring is halted")
	_, err := n.Restore(ctx, ringadmin.RestoreOptions{}, backup("saved", nil))
	require.ErrorContains(t, err, "the ring holds keys; nothing was changed")
	require.Equal(t, map[string]int{"acknowledged": 1}, countByValue(t, hostAt(t, n)))
}

// TestOvertakenRestoreWritesNoRecords checks that a snapshot's records are written only while its restore
// owns the ring.
func TestOvertakenRestoreWritesNoRecords(t *testing.T) {
	ringtest.Virtual(t, testOvertakenRestoreWritesNoRecords)
}

func testOvertakenRestoreWritesNoRecords(t *testing.T) {
	nodes := openRing(t, 3)
	ctx := within(t, 3*testTimeout)
	_, _, err := nodes[0].RestoreWithRecords(ctx, replaceAll, backup("first", nil), func(owning context.Context) error {
		_, err := nodes[1].Restore(ctx, replaceAll, backup("second", nil))
		require.NoError(t, err)
		return nodes[0].ChangeRecords(owning, []backend.TxnOp{{Verb: backend.VerbSet, Key: "token"}})
	})
	require.ErrorIs(t, err, restore.ErrSuperseded)
	record, err := nodes[2].Record(ctx, "token", false)
	require.NoError(t, err)
	require.Nil(t, record)
}
