//go:build postgres

package openbao

import (
	"testing"

	"github.com/openbao/openbao/sdk/v2/physical"
	"github.com/stretchr/testify/require"
)

// These tests run the SDK's suites through the statements of OpenBao's PostgreSQL storage. That PostgreSQL passes them
// too shows that the client is right.

// activate makes a host the active server. It returns a folder of its storage, because the suites expect an empty one,
// and the socket has the lock among the keys.
func activate(t *testing.T, b *sqlBackend) physical.TransactionalBackend {
	lock, err := b.LockWith("core/lock", "active")
	require.NoError(t, err)
	lost, err := lock.Lock(nil)
	require.NoError(t, err)
	require.NoError(t, b.RegisterActiveNodeLock(lock))
	t.Cleanup(func() {
		select {
		case <-lost:
			t.Error("the host has lost its lock")
		default:
		}
		require.NoError(t, lock.Unlock())
		<-lost
	})
	return view{physical.NewView(b, "view/"), b}
}

func TestPostgresBackend(t *testing.T) {
	onBoth(t, func(t *testing.T, urls [2]string) {
		b := connect(t, urls[0])
		exercise := func(t *testing.T, b physical.Backend) {
			physical.ExerciseBackend(t, b)
			physical.ExerciseBackend_ListPrefix(t, b)
		}
		t.Run("without the lock", func(t *testing.T) { exercise(t, b) }) // as in operator migrate
		t.Run("at the active server", func(t *testing.T) { exercise(t, activate(t, b)) })
	})
}

func TestPostgresHABackend(t *testing.T) {
	onBoth(t, func(t *testing.T, urls [2]string) {
		physical.ExerciseHABackend(t, connect(t, urls[0]), connect(t, urls[1]))
	})
}

func TestLongPostgresTransactions(t *testing.T) {
	onBoth(t, func(t *testing.T, urls [2]string) {
		physical.ExerciseTransactionalBackend(t, activate(t, connect(t, urls[0])))
	})
}
