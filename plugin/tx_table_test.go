package plugin

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/memory"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/internal/opentx"
	"github.com/chord-plugin/chord-plugin/plugin/proto"
)

// A recordingTx is a transaction that records how it ended.
type recordingTx struct {
	backend.Tx
	ended chan string
	// waits, if not nil, makes Put block until its context is done.
	waits chan struct{}
}

func newRecordingTx(t *testing.T, store *memory.Store) *recordingTx {
	t.Helper()
	tx, err := store.Begin(t.Context(), backend.TxOptions{})
	require.NoError(t, err)
	return &recordingTx{Tx: tx, ended: make(chan string, 2)}
}

func (n *recordingTx) Put(ctx context.Context, key string, value []byte, opts backend.PutOptions) error {
	if n.waits != nil {
		close(n.waits)
		<-ctx.Done()
	}
	return n.Tx.Put(context.WithoutCancel(ctx), key, value, opts)
}

func (n *recordingTx) Commit(ctx context.Context) error {
	n.ended <- "committed"
	return n.Tx.Commit(ctx)
}

func (n *recordingTx) Rollback(ctx context.Context) error {
	n.ended <- "rolled back"
	return n.Tx.Rollback(ctx)
}

// An idle transaction is rolled back after idleTimeout, and not earlier.
func TestIdleTransaction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := memory.New(backend.DefaultLimits())
		tx := newRecordingTx(t, store)
		s := newService(func(context.Context, map[string]string) (backend.Backend, ringadmin.Admin, error) {
			return scripted{Store: store, begin: func() (backend.Tx, error) { return tx, nil }}, nil, nil
		}, "1")
		defer func() { require.NoError(t, s.close()) }()
		_, err := s.Configure(t.Context(), &proto.ConfigureRequest{})
		require.NoError(t, err)
		begun, err := s.Begin(t.Context(), &proto.BeginRequest{})
		require.NoError(t, err)
		get := func() error {
			_, err := s.TxGet(t.Context(), &proto.TxGetRequest{Transaction: begun.GetTransaction(), Key: []byte("k")})
			return err
		}
		for range 5 {
			<-time.After(idleTimeout - time.Nanosecond)
			require.NoError(t, get())
		}

		// A long call does not count as idle time.
		tx.waits = make(chan struct{})
		long, cancel := context.WithTimeout(t.Context(), 3*idleTimeout)
		defer cancel()
		_, err = s.TxPut(long, &proto.TxPutRequest{Transaction: begun.GetTransaction(), Put: &proto.PutRequest{Key: []byte("k")}})
		require.NoError(t, err)
		require.NoError(t, get())

		<-time.After(idleTimeout)
		synctest.Wait()
		require.Equal(t, "rolled back", <-tx.ended)
		err = get()
		require.Equal(t, backend.TxnDone, codeOf(err))
		require.ErrorContains(t, err, "was idle for 10m0s")
		require.Zero(t, s.transactions.table.Len())
		e, err := store.Get(t.Context(), "k", backend.GetOptions{})
		require.NoError(t, err)
		require.Nil(t, e)
	})
}

// The number of transactions is limited, and ending one frees a slot.
func TestTooManyTransactions(t *testing.T) {
	c, _ := connect(t, memory.New(backend.DefaultLimits()), nil)
	var open []backend.Tx
	for range maxTransactions {
		tx, err := c.Begin(t.Context(), backend.TxOptions{})
		require.NoError(t, err)
		open = append(open, tx)
	}
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	for i, end := range []func(tx backend.Tx) error{
		func(tx backend.Tx) error { return tx.Rollback(t.Context()) },
		func(tx backend.Tx) error { return tx.Commit(t.Context()) },
		func(tx backend.Tx) error { // The commit is not sent, but the plugin is still told to discard the transaction.
			require.Equal(t, backend.Canceled, backend.CodeOf(tx.Commit(canceled)))
			return nil
		},
		func(tx backend.Tx) error {
			require.Equal(t, backend.Canceled, backend.CodeOf(tx.Rollback(canceled)))
			return nil
		},
	} {
		_, err := c.Begin(t.Context(), backend.TxOptions{})
		require.Equal(t, backend.NotReady, backend.CodeOf(err))
		require.ErrorContains(t, err, "512")
		require.NoError(t, end(open[i]))
		require.Equal(t, backend.TxnDone, backend.CodeOf(open[i].Commit(t.Context())))
		_, err = c.Begin(t.Context(), backend.TxOptions{})
		require.NoError(t, err, i)
	}
}

// A valuelessTx is a transaction that discards the values written to it.
type valuelessTx struct{ backend.Tx }

func (l valuelessTx) Put(ctx context.Context, key string, _ []byte, opts backend.PutOptions) error {
	return l.Tx.Put(ctx, key, nil, opts)
}

// The total size of the writes of all transactions is limited. A write beyond the limit is rejected, and
// its transaction can continue without it.
func TestTransactionsWriteTooMuch(t *testing.T) {
	store := memory.New(backend.DefaultLimits())
	c, _ := connect(t, scripted{Store: store, begin: func() (backend.Tx, error) { return valuelessTx{newRecordingTx(t, store)}, nil }}, nil)
	begin := func() backend.Tx {
		tx, err := c.Begin(t.Context(), backend.TxOptions{})
		require.NoError(t, err)
		return tx
	}
	ctx, value, opts := t.Context(), make([]byte, backend.MaxTxnSize-len("k")), backend.PutOptions{}
	last := begin()
	require.NoError(t, last.Put(ctx, "a", nil, opts))
	var first backend.Tx
	for range opentx.MaxBytes/backend.MaxTxnSize - 1 {
		tx := begin()
		require.NoError(t, tx.Put(ctx, "k", value, opts))
		if first == nil {
			first = tx
		}
	}
	require.NoError(t, last.Put(ctx, "b", value[:len(value)-len("a")], opts))
	err := last.Put(ctx, "refused", nil, opts)
	require.Equal(t, backend.NotReady, backend.CodeOf(err))
	require.ErrorContains(t, err, "commit others or roll them back")
	require.ErrorIs(t, begin().Put(ctx, "k", nil, opts), backend.ErrNotReady)

	require.NoError(t, first.Rollback(ctx))
	require.NoError(t, last.Put(ctx, "c", nil, opts))
	require.NoError(t, last.Commit(ctx))
	all, err := c.List(ctx, backend.ListQuery{})
	require.NoError(t, err)
	require.Equal(t, []string{"a", "b", "c"}, all.Names())
}

// An abandoned write may or may not be part of the transaction, so the transaction must not commit.
func TestIndeterminateWrite(t *testing.T) {
	store := memory.New(backend.DefaultLimits())
	var begun *recordingTx
	c, _ := connect(t, scripted{Store: store, begin: func() (backend.Tx, error) {
		begun = newRecordingTx(t, store)
		begun.waits = make(chan struct{})
		return begun, nil
	}}, nil)
	for _, commit := range []bool{true, false} {
		tx, err := c.Begin(t.Context(), backend.TxOptions{})
		require.NoError(t, err)
		ctx, cancel := context.WithCancel(t.Context())
		put := make(chan error, 1)
		go func() { put <- tx.Put(ctx, "k", []byte("wrong"), backend.PutOptions{}) }()
		<-begun.waits
		cancel()
		require.Equal(t, backend.Canceled, backend.CodeOf(<-put))
		_, err = tx.Get(t.Context(), "k")
		require.Equal(t, backend.TxnConflict, backend.CodeOf(err))
		require.ErrorContains(t, err, "begin a new transaction")
		require.Equal(t, backend.TxnConflict, backend.CodeOf(tx.Delete(t.Context(), "k", backend.DeleteOptions{})))
		if commit {
			require.Equal(t, backend.TxnConflict, backend.CodeOf(tx.Commit(t.Context())))
		} else {
			require.NoError(t, tx.Rollback(t.Context()))
		}
		require.Equal(t, "rolled back", <-begun.ended)
		require.Equal(t, backend.TxnDone, backend.CodeOf(tx.Rollback(t.Context())))
	}
	e, err := c.Get(t.Context(), "k", backend.GetOptions{})
	require.NoError(t, err)
	require.Nil(t, e)
}

// Errors of the transaction table reach the host with backend codes.
func TestCodesOfTransactions(t *testing.T) {
	store := memory.New(backend.DefaultLimits())
	ts := newTransactions()
	begin := func(ctx context.Context) (uint64, error) {
		return ts.begin(ctx, func() (backend.Tx, error) { return newRecordingTx(t, store), nil })
	}
	number, err := begin(t.Context())
	require.NoError(t, err)
	for _, unknown := range []uint64{0, number + 1} {
		_, _, err = ts.use(unknown, false)
		require.ErrorIs(t, err, backend.ErrInvalid)
	}
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	_, err = begin(canceled)
	require.ErrorIs(t, err, backend.ErrNoQuorum)
	ts.table.Close()
	_, _, err = ts.use(number, false)
	require.ErrorIs(t, err, backend.ErrClosed)
	_, err = begin(t.Context())
	require.ErrorIs(t, err, backend.ErrClosed)
}
