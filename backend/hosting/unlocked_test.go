package hosting

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/host/hostkeys"
)

// host returns the store of another server on the same backend.
func host(t *testing.T, b backend.Backend) *Store {
	s := storeOver(t, b)
	s.ReadLocally()
	return s
}

func put(t *testing.T, s *Store, key, value string) error {
	return s.Put(t.Context(), key, []byte(value), false)
}

// initialize makes the calls of an initialization, whose keys have the given value.
func initialize(t *testing.T, s *Store, value string) {
	t.Helper()
	require.Nil(t, valueAt(t, s, hostkeys.Keyring))
	for _, key := range []string{hostkeys.Keyring, hostkeys.StoredRootKey, "sys/token/salt"} {
		require.NoError(t, put(t, s, key, value))
	}
}

// unseal makes the reads with which a host unseals.
func unseal(t *testing.T, s *Store) {
	t.Helper()
	require.NotNil(t, valueAt(t, s, hostkeys.StoredRootKey))
	require.NotNil(t, valueAt(t, s, hostkeys.Keyring))
}

// waysToWrite set a key to "late", or delete it.
var waysToWrite = map[string]func(context.Context, *Store, string) error{
	"put":    func(ctx context.Context, s *Store, key string) error { return s.Put(ctx, key, []byte("late"), false) },
	"delete": func(ctx context.Context, s *Store, key string) error { return s.Delete(ctx, key, false) },
	"commit": func(ctx context.Context, s *Store, key string) error {
		tx := s.Begin(false)
		if err := tx.Put(key, []byte("late"), false); err != nil {
			return err
		}
		return tx.Commit(ctx)
	},
	"txn": func(ctx context.Context, s *Store, key string) error {
		_, err := s.Txn(ctx, []backend.TxnOp{{Verb: backend.VerbSet, Key: key, Value: []byte("late")}}, false)
		return err
	},
}

// A server is paused after it has found no keyring. Another one initializes the storage, and stays sealed.
func TestSecondInitializationWritesNothing(t *testing.T) {
	checks := map[string]func(*testing.T, *Store){
		"OpenBao": func(t *testing.T, s *Store) { require.Nil(t, valueAt(t, s, hostkeys.Keyring)) },
		"OpenBao with its lock": func(t *testing.T, s *Store) {
			_, err := s.NewLock(hostkeys.InitLock, "v").Lock(nil)
			require.NoError(t, err)
			require.Nil(t, valueAt(t, s, hostkeys.Keyring))
		},
		"Vault": func(t *testing.T, s *Store) {
			names, err := s.List(t.Context(), hostkeys.Core, "", 0)
			require.NoError(t, err)
			require.Empty(t, names)
		},
	}
	for name, check := range checks {
		for _, stanza := range []map[string]string{nil, {"ha_enabled": "false"}, {"mirror_memory": "0"}} {
			t.Run(fmt.Sprint(name, stanza), func(t *testing.T) {
				following(t, stanza, func(t *testing.T, f *faulty, paused *Store, _ *record) {
					paused.ReadLocally()
					check(t, paused)
					first := host(t, f)
					initialize(t, first, "first")
					require.NotNil(t, valueAt(t, paused, hostkeys.Keyring), "a health check")
					for _, key := range []string{hostkeys.Keyring, hostkeys.StoredRootKey} {
						require.ErrorIs(t, put(t, paused, key, "second"), backend.ErrConflict)
						require.ErrorIs(t, paused.Delete(t.Context(), key, false), backend.ErrConflict)
						require.Equal(t, "first", valueAt(t, first, key))
					}

					unseal(t, paused)
					require.NoError(t, put(t, paused, hostkeys.Keyring, "rotated"))
				})
			})
		}
	}
}

// The check and the write are one step.
func TestKeyringWrittenAfterTheCheckSurvives(t *testing.T) {
	following(t, nil, func(t *testing.T, f *faulty, slow *Store, _ *record) {
		slow.ReadLocally()
		require.Nil(t, valueAt(t, slow, hostkeys.Keyring))
		require.NoError(t, put(t, slow, "k", "v")) // The next write has no need to read the lock.
		f.getDelay.Store(int64(10 * time.Second))
		result := make(chan error)
		go func() { result <- put(t, slow, hostkeys.Keyring, "second") }()
		elapse(time.Second)
		first := host(t, f.Store)
		initialize(t, first, "first")
		require.ErrorIs(t, <-result, backend.ErrConflict)
		require.Equal(t, "first", valueAt(t, first, hostkeys.Keyring))
	})
}

// A health check that began before the keyring was written must not stop the server's own initialization.
func TestLateHealthCheckStopsNoInitialization(t *testing.T) {
	following(t, nil, func(t *testing.T, f *faulty, s *Store, _ *record) {
		s.ReadLocally()
		require.Nil(t, valueAt(t, s, hostkeys.Keyring))
		f.getDelay.Store(int64(time.Second))
		go read(t, s, hostkeys.Keyring)
		synctest.Wait()
		f.getDelay.Store(0)
		require.NoError(t, put(t, s, hostkeys.Keyring, "own"))
		elapse(time.Minute)
		require.NoError(t, put(t, s, hostkeys.StoredRootKey, "own"))
	})
}

// Two servers run with ha_enabled = false. One rotates the keyring, and the other then migrates its seal.
func TestOldKeyringIsNotWrittenBack(t *testing.T) {
	following(t, nil, func(t *testing.T, f *faulty, stale *Store, _ *record) {
		stale.ReadLocally()
		other := host(t, f)
		initialize(t, other, "first")
		unseal(t, stale)
		for _, value := range []string{"second", "third"} {
			require.NoError(t, put(t, other, hostkeys.Keyring, value))
		}
		require.ErrorContains(t, put(t, stale, hostkeys.StoredRootKey, "stale"), "restart this server")
		require.ErrorIs(t, put(t, stale, hostkeys.Keyring, "stale"), backend.ErrConflict)
		require.Equal(t, "third", valueAt(t, other, hostkeys.Keyring))
		require.Equal(t, "first", valueAt(t, other, hostkeys.StoredRootKey))
	})
}

// A server is paused in an initialization or in recovery mode, and another one becomes active.
func TestPausedWriterWithoutTheLockIsFencedOff(t *testing.T) {
	for name, writeLate := range waysToWrite {
		for _, stillHeld := range []bool{true, false} {
			t.Run(fmt.Sprint(name, " ", stillHeld), func(t *testing.T) {
				following(t, nil, func(t *testing.T, f *faulty, paused *Store, _ *record) {
					paused.ReadLocally()
					_, err := paused.NewLock(hostkeys.InitLock, "v").Lock(nil)
					require.NoError(t, err)
					initialize(t, paused, "first")
					active := host(t, f)
					lock, _ := lead(t, active)
					if !stillHeld {
						require.NoError(t, lock.Unlock())
					}
					for _, key := range []string{"sys/token/salt", hostkeys.StoredRootKey} {
						require.ErrorIs(t, writeLate(t.Context(), paused, key), backend.ErrFenced)
						require.Equal(t, "first", valueAt(t, storeOver(t, f), key))
					}
				})
			})
		}
	}
}

// Recovery mode and operator migrate work on a cluster that has stopped, and not on a live one.
func TestWritesWithoutTheLockNeedItToBeFree(t *testing.T) {
	for name, writeLate := range waysToWrite {
		for _, deleted := range []bool{false, true} {
			t.Run(fmt.Sprint(name, " ", deleted), func(t *testing.T) {
				following(t, nil, func(t *testing.T, f *faulty, tool *Store, _ *record) {
					tool.ReadLocally()
					active := host(t, f.Store) // Its reads are not counted.
					lock, _ := lead(t, active)
					require.NoError(t, put(t, active, hostkeys.Keyring, "live"))
					require.ErrorContains(t, writeLate(t.Context(), tool, hostkeys.Keyring), "another server is active")
					require.Equal(t, "live", valueAt(t, tool, hostkeys.Keyring))

					require.NoError(t, lock.Unlock())
					if deleted {
						require.NoError(t, f.Delete(t.Context(), hostkeys.ActiveLock, backend.DeleteOptions{}))
					}
					require.NoError(t, writeLate(t.Context(), tool, "k"))
					gets := f.gets.Load()
					require.NoError(t, writeLate(t.Context(), tool, "k"))
					require.Equal(t, gets, f.gets.Load(), "only the first write looks at the lock")

					lead(t, active)
					require.ErrorIs(t, writeLate(t.Context(), tool, "k"), backend.ErrFenced)
				})
			})
		}
	}
}

// holdWithoutFence takes the lock as a server on Consul's API does.
func holdWithoutFence(t *testing.T, f *faulty) backend.Lock {
	opts := backend.LockOptions{Key: hostkeys.ActiveLock, Value: []byte("other")}
	opts.Own = backend.SessionOptions{TTL: backend.MinTTL, LockDelay: backend.NoLockDelay}
	held, err := f.Lock(t.Context(), opts)
	require.NoError(t, err)
	return held
}

func TestHolderWithoutAFenceIsProtected(t *testing.T) {
	histories := map[string]func(*testing.T, *faulty, *Store){
		"first holder": func(*testing.T, *faulty, *Store) {},
		"after a fence": func(t *testing.T, f *faulty, _ *Store) {
			lock, _ := lead(t, host(t, f))
			require.NoError(t, lock.Unlock())
		},
		"after a write": func(t *testing.T, _ *faulty, tool *Store) {
			require.NoError(t, put(t, tool, "k", "v"))
			elapse(lockCheckInterval)
		},
	}
	for name, writeLate := range waysToWrite {
		for history, prepare := range histories {
			t.Run(name+" "+history, func(t *testing.T) {
				following(t, nil, func(t *testing.T, f *faulty, tool *Store, _ *record) {
					tool.ReadLocally()
					prepare(t, f, tool)
					held := holdWithoutFence(t, f)
					require.NoError(t, put(t, storeOver(t, f), hostkeys.Keyring, "live"))
					for range 2 {
						require.ErrorContains(t, writeLate(t.Context(), tool, hostkeys.Keyring), "another server is active")
					}
					require.Equal(t, "live", valueAt(t, tool, hostkeys.Keyring))

					require.NoError(t, held.Unlock(t.Context()))
					require.NoError(t, writeLate(t.Context(), tool, hostkeys.Keyring))
				})
			})
		}
	}
}

func TestMigrationRarelyReadsTheLock(t *testing.T) {
	following(t, nil, func(t *testing.T, f *faulty, tool *Store, _ *record) {
		tool.ReadLocally()
		for i := range 300 {
			require.NoError(t, put(t, tool, fmt.Sprint(i), "v"))
			elapse(lockCheckInterval / 100)
		}
		require.EqualValues(t, 3, f.gets.Load())
	})
}

// slowLocker holds back an acquired lock until proceed is closed.
type slowLocker struct {
	*faulty
	proceed chan struct{}
}

func (b slowLocker) Lock(ctx context.Context, opts backend.LockOptions) (backend.Lock, error) {
	held, err := b.faulty.Lock(ctx, opts)
	<-b.proceed
	return held, err
}

// The storage shows a server's own session before the server knows that it has the lock.
func TestOwnSessionStopsNoWrite(t *testing.T) {
	following(t, nil, func(t *testing.T, f *faulty, _ *Store, _ *record) {
		b := slowLocker{f, make(chan struct{})}
		s := host(t, b)
		var leading sync.WaitGroup
		defer leading.Wait()
		defer close(b.proceed)
		leading.Go(func() { lead(t, s) })
		elapse(time.Second)
		held, _, err := s.NewLock(hostkeys.ActiveLock, "").Value()
		require.NoError(t, err)
		require.True(t, held)
		require.NoError(t, put(t, s, "k", "v"))
	})
}

// OpenBao's self-initialization writes while its own server takes the lock.
func TestOwnTakeoverFencesOffNoWrite(t *testing.T) {
	following(t, nil, func(t *testing.T, f *faulty, s *Store, _ *record) {
		s.ReadLocally()
		initialize(t, s, "own")
		tx := s.Begin(false)
		require.NoError(t, tx.Put("k", []byte("v"), false))
		began := time.Now()
		lead(t, s)
		require.Less(t, time.Since(began), initializationPause, "the server knows that it has finished")
		require.NoError(t, tx.Commit(t.Context()))
		require.Equal(t, "v", valueAt(t, s, "k"))
	})
}

// A stray server is refused beside a live cluster. It must not get its chance in a later failover.
func TestRefusedWriterStaysRefused(t *testing.T) {
	following(t, nil, func(t *testing.T, f *faulty, stray *Store, _ *record) {
		stray.ReadLocally()
		lock, _ := lead(t, host(t, f))
		require.ErrorContains(t, put(t, stray, "k", "v"), "another server is active")
		require.NoError(t, lock.Unlock())
		lock, _ = lead(t, host(t, f))
		require.NoError(t, lock.Unlock())
		require.ErrorContains(t, put(t, stray, "k", "v"), "restart this one")
	})
}

// With auto-unseal, a peer asks for the lock as soon as the root key is stored.
func TestFirstTermWaitsForTheInitialization(t *testing.T) {
	for name, test := range map[string]struct {
		prepare func(t *testing.T, f *faulty, first *Store)
		pause   time.Duration
	}{
		"new ring": {func(*testing.T, *faulty, *Store) {}, initializationPause / 3},
		"emptied ring": {func(t *testing.T, f *faulty, _ *Store) {
			lock, _ := lead(t, host(t, f))
			require.NoError(t, lock.Unlock())
			require.NoError(t, f.Delete(t.Context(), hostkeys.ActiveLock, backend.DeleteOptions{}))
		}, initializationPause / 3},
		"slow seal": {func(t *testing.T, _ *faulty, first *Store) {
			_, err := first.NewLock(hostkeys.InitLock, "v").Lock(nil)
			require.NoError(t, err)
		}, 2 * initializationPause},
	} {
		t.Run(name, func(t *testing.T) {
			following(t, nil, func(t *testing.T, f *faulty, first *Store, _ *record) {
				first.ReadLocally()
				test.prepare(t, f, first)
				initialize(t, first, "first")
				peer := host(t, f)
				unseal(t, peer)
				began := time.Now()
				var waiting sync.WaitGroup
				waiting.Go(func() { lead(t, peer) })
				for time.Since(began) < 3*initializationPause {
					elapse(test.pause)
					require.NoError(t, put(t, first, "core/mounts/sys", "v"))
				}
				waiting.Wait()
				require.LessOrEqual(t, time.Since(began), maxInitializationWait+time.Second)
			})
		})
	}
}

func TestOnlyTheFirstTermWaits(t *testing.T) {
	following(t, nil, func(t *testing.T, f *faulty, peer *Store, _ *record) {
		initialize(t, host(t, f), "first")
		peer.ReadLocally()
		unseal(t, peer)
		began := time.Now()
		lock, _ := lead(t, peer)
		require.LessOrEqual(t, time.Since(began), initializationPause+time.Second)
		require.NoError(t, lock.Unlock())

		next := host(t, f)
		unseal(t, next)
		began = time.Now()
		lead(t, next)
		require.Less(t, time.Since(began), time.Second, "later terms do not wait")
	})
}

func TestOtherWritersDelayTheFirstTermOnlyBriefly(t *testing.T) {
	following(t, nil, func(t *testing.T, f *faulty, s *Store, _ *record) {
		initialize(t, host(t, f), "first")
		s.ReadLocally()
		unseal(t, s)
		go func() {
			for range 2 * maxInitializationWait / time.Second {
				<-time.After(time.Second)
				write(t, f, "other")
			}
		}()
		began := time.Now()
		lead(t, s)
		require.Less(t, time.Since(began), maxInitializationWait+time.Second)
		elapse(2 * maxInitializationWait)
	})
}

// A host with ha_storage writes through one store, and holds the lock through another.
func TestSeparateHAStorageStillWrites(t *testing.T) {
	shared := newMemory()
	storage, locks := host(t, shared).markOpen(), host(t, shared).markOpen()
	lead(t, locks)
	require.NoError(t, put(t, storage, "k", "v"))
}
