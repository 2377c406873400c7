package opentx

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
)

// A sinkTx is a transaction that counts and discards writes, and returns fails for each.
type sinkTx struct {
	backend.Tx
	writes *int
	fails  error
}

func (b sinkTx) Put(context.Context, string, []byte, backend.PutOptions) error {
	*b.writes++
	return b.fails
}

func (b sinkTx) Delete(context.Context, string, backend.DeleteOptions) error {
	*b.writes++
	return b.fails
}

func (b sinkTx) Rollback(context.Context) error { return nil }

// metering is a table of sinkTx transactions.
type metering struct {
	*testing.T
	*Table[int]
	writes int
}

func newMetering(t *testing.T) *metering {
	m := &metering{T: t, Table: newTable()}
	t.Cleanup(m.Close)
	return m
}

func (m *metering) begin(fails error) int {
	m.Helper()
	id, err := m.Begin(m.Context(), func() (backend.Tx, error) { return sinkTx{writes: &m.writes, fails: fails}, nil })
	require.NoError(m, err)
	return id
}

// put writes n bytes, including the key, in a transaction.
func (m *metering) put(id int, key string, n int) error {
	m.Helper()
	tx, done, err := m.Use(id, false)
	require.NoError(m, err)
	defer done()
	return tx.Put(m.Context(), key, make([]byte, n-len(key)), backend.PutOptions{})
}

// end makes the last call of a transaction.
func (m *metering) end(id int) {
	m.Helper()
	_, done, err := m.Use(id, true)
	require.NoError(m, err)
	done()
}

// full is the size of each of the transactions that fill a table.
const full = backend.MaxTxnSize

// fill begins transactions that together write exactly MaxBytes, and returns their IDs.
func (m *metering) fill() []int {
	m.Helper()
	var ids []int
	for range MaxBytes / full {
		ids = append(ids, m.begin(nil))
		require.NoError(m, m.put(ids[len(ids)-1], "k", full))
	}
	return ids
}

// The total size of all transactions' writes is limited. A write beyond the limit is rejected before it
// reaches the transaction, which stays usable.
func TestMaxBytes(t *testing.T) {
	m := newMetering(t)
	filled := m.fill()
	late := m.begin(nil)
	writes := m.writes
	err := m.put(late, "late", 5)
	require.Equal(t, backend.NotReady, backend.CodeOf(err))
	require.ErrorContains(t, err, "268435456")
	require.ErrorContains(t, err, "roll them back")
	tx, done, err := m.Use(late, false)
	require.NoError(t, err)
	require.Equal(t, backend.NotReady, backend.CodeOf(tx.Delete(t.Context(), "late", backend.DeleteOptions{})), "the key counts as well")
	done()
	require.Equal(t, writes, m.writes, "a rejected write reached the transaction")

	m.end(filled[0])
	require.NoError(t, m.put(late, "late", 5))
	require.NoError(t, m.put(late, "more", full-5))
	require.ErrorIs(t, m.put(filled[1], "more", 5), backend.ErrNotReady)
}

// A key counts once, with the size of its last write.
func TestRewritten(t *testing.T) {
	m := newMetering(t)
	filled := m.fill()
	id := filled[0]
	for range 3 {
		require.NoError(t, m.put(id, "k", full))
	}
	require.ErrorIs(t, m.put(id, "k", full+1), backend.ErrNotReady)
	require.NoError(t, m.put(id, "k", full-10))
	require.NoError(t, m.put(filled[1], "more", 10))
	tx, done, err := m.Use(id, false)
	require.NoError(t, err)
	require.NoError(t, tx.Delete(t.Context(), "k", backend.DeleteOptions{}))
	done()
	require.NoError(t, m.put(filled[1], "yet more", full-len("k")-10))
	require.ErrorIs(t, m.put(filled[2], "m", 1), backend.ErrNotReady)
}

// A failed write is not counted, and the previous write of the key still is.
func TestFailedWrites(t *testing.T) {
	m := newMetering(t)
	failing := m.begin(errors.New("no"))
	for range 2 * MaxBytes / full {
		require.EqualError(t, m.put(failing, "k", full), "no")
	}
	m.fill()
	require.ErrorIs(t, m.put(failing, "k", 1), backend.ErrNotReady)
}

// A transaction's bytes are freed after its last call, however it ends.
func TestEndedTransactionsFreeTheirBytes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMetering(t)
		for range 3 {
			for i, id := range m.fill() {
				if i%2 == 0 {
					_, first, err := m.Use(id, false)
					require.NoError(t, err)
					m.end(id)
					if i == 0 {
						require.ErrorIs(t, m.put(m.begin(nil), "k", 1), backend.ErrNotReady, "a call still uses it")
					}
					first()
				}
			}
			<-time.After(idle) // The remaining transactions expire.
			synctest.Wait()
			require.Zero(t, m.Len())
			require.Zero(t, m.totalBytes)
		}
	})
}

// Many transactions of small writes do not reach the limit.
func TestSmallTransactions(t *testing.T) {
	m := newMetering(t)
	for range maxOpen {
		id := m.begin(nil)
		for i := range backend.MaxTxnOps {
			require.NoError(t, m.put(id, fmt.Sprintf("key/%03d", i), 3000))
		}
	}
}
