package hosting

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
)

func becomeActive(t *testing.T, s *Store) *Lock {
	t.Helper()
	l := s.NewLock("lock", "")
	_, err := l.Lock(nil)
	require.NoError(t, err)
	require.NoError(t, s.Register(l))
	return l
}

func TestEveryKindOfWriteIsIntercepted(t *testing.T) {
	ctx := t.Context()
	for name, write := range map[string]func(s *Store, key string) error{
		"put":    func(s *Store, key string) error { return s.Put(ctx, key, nil, false) },
		"delete": func(s *Store, key string) error { return s.Delete(ctx, key, true) },
		"tree": func(s *Store, key string) error {
			_, err := s.Txn(ctx, []backend.TxnOp{{Verb: backend.VerbDeleteTree, Key: key[:1]}}, false)
			return err
		},
		"commit": func(s *Store, key string) error {
			tx := s.Begin(false)
			require.NoError(t, tx.Delete(key, false))
			return tx.Commit(ctx)
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := storeOver(t, newMemory())
			becomeActive(t, s)
			require.NoError(t, s.Put(ctx, "a/k", []byte("old"), false))
			var seen []*backend.Entry
			var nested bool
			stop, ok := s.InterceptWrites("a/", func(ctx context.Context) {
				e, _ := s.Get(ctx, "a/k")
				seen = append(seen, e)
				_, nested = s.InterceptWrites("a/", func(context.Context) {})
			})
			require.True(t, ok)
			require.NoError(t, write(s, "b/k"))
			require.Empty(t, seen)
			require.NoError(t, write(s, "a/k"))
			require.Len(t, seen, 1)
			require.Equal(t, "old", string(seen[0].Value))
			require.False(t, nested, "a write under the prefix was in progress")
			stop()
			require.NoError(t, write(s, "a/k"))
			require.Len(t, seen, 1)
			require.Empty(t, s.writes.inProgress)
		})
	}
}

func TestOnlyTheActiveServerIntercepts(t *testing.T) {
	s := storeOver(t, newMemory())
	var stop func()
	intercepts := func() bool {
		undo, ok := s.InterceptWrites("a/", func(context.Context) {})
		if ok {
			stop = undo
		}
		return ok
	}
	require.False(t, intercepts())
	l := becomeActive(t, s)
	for range maxInterceptors {
		require.True(t, intercepts())
	}
	require.False(t, intercepts())
	stop()
	require.True(t, intercepts())
	stop()
	require.NoError(t, l.Unlock())
	require.False(t, intercepts())
}
