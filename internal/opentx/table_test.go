package opentx

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/chord-plugin/chord-plugin/backend"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const (
	maxOpen  = 512
	idle     = time.Minute
	rollback = time.Second
)

func newTable() *Table[int] {
	last := 0
	return New(Config[int]{Max: maxOpen, Idle: idle, Rollback: rollback, NewID: func() int { last++; return last }})
}

// A recordingTx is a transaction that records how it ended.
type recordingTx struct {
	backend.Tx
	ended chan string
}

func newRecordingTx() *recordingTx { return &recordingTx{ended: make(chan string, 2)} }

func (n *recordingTx) Rollback(context.Context) error {
	n.ended <- "rolled back"
	return nil
}

// Close rolls back idle transactions immediately, and those in use after their last call. A transaction
// that begins too late is not kept.
func TestCloseRollsBack(t *testing.T) {
	table := newTable()
	unused, used, late, given := newRecordingTx(), newRecordingTx(), newRecordingTx(), newRecordingTx()
	begin := func(ctx context.Context, tx *recordingTx) (int, error) {
		return table.Begin(ctx, func() (backend.Tx, error) { return tx, nil })
	}
	_, err := begin(t.Context(), unused)
	require.NoError(t, err)
	id, err := begin(t.Context(), used)
	require.NoError(t, err)
	tx, done, err := table.Use(id, false)
	require.NoError(t, err)
	require.Equal(t, used, tx.(*metered[int]).Tx)
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	_, err = begin(canceled, given)
	require.ErrorIs(t, err, ErrGivenUp)
	require.ErrorIs(t, err, context.Canceled)
	require.Equal(t, "rolled back", <-given.ended)
	_, err = table.Begin(t.Context(), func() (backend.Tx, error) { return nil, fmt.Errorf("no") })
	require.ErrorContains(t, err, "no")
	require.Equal(t, 2, table.Len())
	_, err = table.Begin(t.Context(), func() (backend.Tx, error) {
		table.Close()
		return late, nil
	})
	require.ErrorIs(t, err, ErrClosed)

	require.Equal(t, "rolled back", <-unused.ended)
	require.Equal(t, "rolled back", <-late.ended)
	require.Empty(t, used.ended)
	done()
	require.Equal(t, "rolled back", <-used.ended)
	_, _, err = table.Use(id, false)
	require.ErrorIs(t, err, ErrClosed)
	_, err = begin(t.Context(), newRecordingTx())
	require.ErrorIs(t, err, ErrClosed)
}

// A stuck is a transaction whose rollback waits for its context.
type stuck struct {
	backend.Tx
	waits chan<- struct{}
}

func (s stuck) Rollback(ctx context.Context) error {
	s.waits <- struct{}{}
	<-ctx.Done()
	return ctx.Err()
}

// Hanging rollbacks run concurrently, so they delay Close by one timeout regardless of their number.
func TestCloseWithStuckTransactions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		table := newTable()
		waits := make(chan struct{}, maxOpen)
		for range maxOpen {
			_, err := table.Begin(t.Context(), func() (backend.Tx, error) { return stuck{waits: waits}, nil })
			require.NoError(t, err)
		}
		start := time.Now()
		table.Close()
		require.Equal(t, rollback, time.Since(start))
		require.Len(t, waits, maxOpen, "a transaction was not rolled back")
	})
}

// A transaction counts against the limit from the start of Begin, and frees its slot when it ends.
func TestFull(t *testing.T) {
	table := newTable()
	defer table.Close()
	begin := func() (int, error) {
		return table.Begin(t.Context(), func() (backend.Tx, error) { return newRecordingTx(), nil })
	}
	for range maxOpen - 1 {
		_, err := begin()
		require.NoError(t, err)
	}
	last, err := table.Begin(t.Context(), func() (backend.Tx, error) {
		_, err := begin()
		require.ErrorIs(t, err, ErrFull)
		return newRecordingTx(), nil
	})
	require.NoError(t, err)
	_, err = begin()
	require.ErrorIs(t, err, ErrFull)
	_, done, err := table.Use(last, true)
	require.NoError(t, err)
	_, _, err = table.Use(last, false)
	require.ErrorIs(t, err, ErrGone, "other calls can no longer use it")
	_, err = begin()
	require.NoError(t, err)
	done()
	require.Equal(t, maxOpen, table.Len())
}

// An idle transaction is rolled back after Config.Idle, and not earlier.
func TestIdle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		table := newTable()
		defer table.Close()
		tx := newRecordingTx()
		id, err := table.Begin(t.Context(), func() (backend.Tx, error) { return tx, nil })
		require.NoError(t, err)
		for range 3 {
			<-time.After(idle - 1)
			_, done, err := table.Use(id, false)
			require.NoError(t, err)
			<-time.After(2 * idle) // A long call does not count as idle time.
			done()
		}
		<-time.After(idle - 1)
		synctest.Wait()
		require.Empty(t, tx.ended)
		<-time.After(1)
		require.Equal(t, "rolled back", <-tx.ended)
		_, _, err = table.Use(id, false)
		require.ErrorIs(t, err, ErrGone)
	})
}

// A full table evicts the transaction that has been idle longest, but only if it has been idle long enough.
func TestFullTableEvictsIdleTransaction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		table := newTable()
		defer table.Close()
		var txs []*recordingTx
		begin := func() error {
			tx := newRecordingTx()
			_, err := table.Begin(t.Context(), func() (backend.Tx, error) { return tx, nil })
			txs = append(txs, tx)
			return err
		}
		for range maxOpen {
			require.NoError(t, begin())
			<-time.After(1)
		}
		require.ErrorIs(t, begin(), ErrFull)
		<-time.After(idle/5 - maxOpen)
		require.NoError(t, begin())
		require.Equal(t, "rolled back", <-txs[0].ended)
		require.ErrorIs(t, begin(), ErrFull)
		require.Empty(t, txs[1].ended)
		require.Equal(t, maxOpen, table.Len())
	})
}
