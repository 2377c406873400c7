package memory

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
)

func putKeys(t *testing.T, s *Store, keys ...string) {
	t.Helper()
	for _, key := range keys {
		_, err := s.Put(t.Context(), key, nil, backend.PutOptions{})
		require.NoError(t, err)
	}
}

func firstCursor(t testing.TB, s *Store, prefix string) backend.Cursor {
	t.Helper()
	res, err := s.Changes(t.Context(), backend.ChangesQuery{Prefix: prefix})
	require.NoError(t, err)
	return res.Cursor
}

func TestChangeLogIsBounded(t *testing.T) {
	s := New(backend.DefaultLimits())
	q := backend.ChangesQuery{Cursor: firstCursor(t, s, "")}
	putKeys(t, s, "c", "a", "b")
	s.SetChangeLogSize(3)
	res, err := s.Changes(t.Context(), q)
	require.NoError(t, err)
	require.Equal(t, []string{"a", "b", "c"}, res.Keys)

	putKeys(t, s, "d")
	require.Len(t, s.log.keys, 3)
	_, err = s.Changes(t.Context(), q)
	require.ErrorIs(t, err, backend.ErrTooOld)
	res, err = s.Changes(t.Context(), backend.ChangesQuery{Cursor: res.Cursor})
	require.NoError(t, err)
	require.Equal(t, []string{"d"}, res.Keys)
}

// Other keys and sessions neither wake a waiting call nor make its cursor too old.
func TestWaitingCallIgnoresOtherChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := New(backend.DefaultLimits())
		s.SetChangeLogSize(2)
		q := backend.ChangesQuery{Prefix: "app/", Cursor: firstCursor(t, s, "app/"), Wait: time.Minute}
		for _, want := range [][]string{nil, {"app/k"}} {
			began := time.Now()
			var res *backend.ChangesResult
			ended := make(chan error, 1)
			go func() {
				var err error
				res, err = s.Changes(t.Context(), q)
				ended <- err
			}()
			synctest.Wait()
			for i := range 10 {
				putKeys(t, s, fmt.Sprint("other/", i))
			}
			session, err := s.CreateSession(t.Context(), backend.SessionOptions{})
			require.NoError(t, err)
			require.NoError(t, s.DestroySession(t.Context(), session.ID))
			putKeys(t, s, want...)
			require.NoError(t, <-ended)
			require.Equal(t, want, res.Keys)
			require.Equal(t, want == nil, time.Since(began) == q.Wait)
			q.Cursor = res.Cursor
		}
		require.Empty(t, s.alarms)
		require.Zero(t, s.waiters.count)
	})
}

// A store accepts only the cursors that it has returned.
func FuzzCursor(f *testing.F) {
	s := New(backend.DefaultLimits())
	s.id = 1
	valid := firstCursor(f, s, "")
	for _, seed := range []backend.Cursor{valid, valid + "\n", valid[1:], valid[:len(valid)-1], "m", s.cursor("", 1), s.cursor("a", 0)} {
		f.Add(string(seed))
	}
	f.Fuzz(func(t *testing.T, cursor string) {
		_, err := s.Changes(t.Context(), backend.ChangesQuery{Cursor: backend.Cursor(cursor)})
		if cursor == "" || cursor == string(valid) {
			require.NoError(t, err)
		} else {
			require.ErrorIs(t, err, backend.ErrInvalid)
		}
	})
}
