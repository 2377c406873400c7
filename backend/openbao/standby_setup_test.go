package openbao

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/openbao/openbao/sdk/v2/logical"
	"github.com/openbao/openbao/sdk/v2/physical"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
)

// OpenBao initializes the storage under a lock of its own, and writes the keyring long before the tables.
func TestUnsealSeesTheWholeInitialization(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, shared := t.Context(), newMemory()
		first, second := storageOver(t, shared, nil), storageOver(t, &acrossRegions{Store: shared}, nil)
		ignoreInvalidations(first)
		ignoreInvalidations(second)
		lock, err := first.(physical.HABackend).LockWith("core/initialize-lock", "x")
		require.NoError(t, err)
		_, err = lock.Lock(nil)
		require.NoError(t, err)
		require.NoError(t, first.Put(ctx, &physical.Entry{Key: "core/keyring"}))
		elapse(3 * time.Second)
		require.NoError(t, first.Put(ctx, &physical.Entry{Key: "core/mounts/sys"}))
		require.NoError(t, lock.Unlock())

		_, err = second.Get(ctx, "core/keyring")
		require.NoError(t, err)
		mounts, err := second.List(ctx, "core/mounts/")
		require.NoError(t, err)
		require.Equal(t, []string{"sys"}, mounts)
	})
}

// OpenBao looks up the active server under its state lock. Its setup as a standby waits for that lock, and
// sys/health waits behind the setup.
func TestDeposedServerDoesNotWaitForTheHolder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		shared := &acrossRegions{Store: newMemory()}
		b := storageOver(t, shared, nil)
		ignoreInvalidations(b)
		lost, lock := takeLock(t, b)
		held, err := shared.Get(t.Context(), "core/lock", backend.GetOptions{})
		require.NoError(t, err)
		shared.noQuorum.Store(true)
		require.NoError(t, shared.DestroySession(t.Context(), held.Session))
		<-lost

		began := time.Now()
		_, _, err = lock.Value()
		require.Error(t, err)
		require.Less(t, time.Since(began), time.Second)
	})
}

// An active server of version 0.3.0 keeps no journal, so a standby gets no new view while keys keep changing.
func TestLaggingStandbyForwardsFromTheStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, shared := requestContext(t), newMemory()
		standby := storageOver(t, &acrossRegions{Store: shared}, nil)
		ignoreInvalidations(standby)
		var refused error
		for i := 0; i < 1000 && refused == nil; i++ {
			_, err := shared.Put(ctx, "logical/busy", []byte{byte(i)}, backend.PutOptions{})
			require.NoError(t, err)
			elapse(regionTrip / 2)
			_, refused = standby.Get(ctx, "logical/secret")
		}
		require.ErrorIs(t, refused, logical.ErrPerfStandbyPleaseForward)
	})
}
