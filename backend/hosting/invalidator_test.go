package hosting

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/host/invalidation"
)

// A read may return a version long after its key was named. That holds for a miss too.
func TestLateReadIsInvalidated(t *testing.T) {
	following(t, nil, func(t *testing.T, f *faulty, s *Store, r *record) {
		write(t, f, "deleted")
		s.Follow(r.changed)
		f.getDelay.Store(int64(10 * time.Second))
		for _, key := range []string{"created", "deleted"} {
			go func() { _, _ = s.Get(t.Context(), key) }() // The result does not matter here.
		}
		synctest.Wait()
		write(t, f, "created")
		require.NoError(t, f.Delete(t.Context(), "deleted", backend.DeleteOptions{}))
		elapse(time.Second)
		require.Equal(t, []string{"created", "deleted"}, r.keys())
		elapse(9 * time.Second)
		require.Equal(t, []string{"created", "deleted"}, r.keys())
	})
}

// An adapter may hand out an entry that it read earlier.
func TestOldEntryIsInvalidated(t *testing.T) {
	following(t, nil, func(t *testing.T, f *faulty, s *Store, r *record) {
		ctx := t.Context()
		write(t, f, "k")
		s.Follow(r.changed)
		reads := s.BeginReads()
		old, err := s.Get(ctx, "k")
		require.NoError(t, err)
		require.NoError(t, f.Delete(ctx, "k", backend.DeleteOptions{}))
		named := func() []string {
			elapse(time.Second)
			return r.keys()
		}
		require.Equal(t, []string{"k"}, named())
		for name, serve := range map[string]func(){
			"Reads.ServedEntry": func() { reads.ServedEntry(ctx, "k", old) },
			"Reads.ServedNames": func() { reads.ServedNames(ctx, "", []string{"k", "folder/"}) },
		} {
			serve()
			require.Equal(t, []string{"k"}, named(), name)
		}
		s.BeginReads().ServedEntry(ctx, "k", nil)
		require.Empty(t, named(), "the current version")
	})
}

// OpenBao reads some keys again when they are invalidated. That must not invalidate them again.
func TestReloadDoesNotLoop(t *testing.T) {
	for _, fault := range []feedFault{feedWorks, feedMissing} {
		following(t, nil, func(t *testing.T, f *faulty, s *Store, r *record) {
			f.set(fault)
			write(t, f, "deleted")
			s.Follow(func(keys ...string) {
				r.changed(keys...)
				read(t, s, keys...)
			})
			write(t, f, "created")
			require.NoError(t, f.Delete(t.Context(), "deleted", backend.DeleteOptions{}))
			elapse(10 * time.Second)
			require.Equal(t, []string{"created", "deleted"}, r.keys())
			elapse(time.Minute)
			require.Empty(t, r.keys())
		})
	}
}

// Past the limit, the host is told to drop the keys that it read longest ago, in batches of bounded size.
func TestCachedKeysAreBounded(t *testing.T) {
	following(t, nil, func(t *testing.T, _ *faulty, s *Store, _ *record) {
		const keySize = 2000
		const fit, extra = invalidation.MaxCachedBytes / (keySize + invalidation.CachedOverhead), 3 * invalidation.MaxPendingBytes / keySize
		names := make([]string, fit+extra)
		for i := range names {
			names[i] = fmt.Sprintf("%0*d", keySize, i)
		}
		batches := make(chan []string, 16)
		s.Follow(func(keys ...string) { batches <- keys })
		reads := s.BeginReads()
		reads.ServedNames(t.Context(), "", names[:fit])
		reads.ServedNames(t.Context(), "", names[:1])
		reads.ServedNames(t.Context(), "", names[fit:])
		elapse(2 * invalidation.FlushInterval)
		var dropped []string
		for len(batches) > 0 {
			batch := <-batches
			require.LessOrEqual(t, len(batch)*keySize, invalidation.MaxPendingBytes)
			dropped = append(dropped, batch...)
		}
		require.Equal(t, names[1:extra+1], dropped)
	})
}

func TestReadThatBeganBeforeFollowIsInvalidated(t *testing.T) {
	following(t, nil, func(t *testing.T, f *faulty, s *Store, r *record) {
		f.getDelay.Store(int64(time.Second))
		go read(t, s, "k")
		synctest.Wait()
		write(t, f, "k")
		s.Follow(r.changed)
		elapse(2 * time.Second)
		require.Equal(t, []string{"k"}, r.keys())
	})
}
