package hosting

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/host/invalidation"
	"github.com/chord-plugin/chord-plugin/internal/host/mirror"
)

func TestFollowNamesChangesWithoutDelay(t *testing.T) {
	following(t, nil, func(t *testing.T, f *faulty, s *Store, r *record) {
		write(t, f, "changed", "deleted", "unchanged")
		s.Follow(r.changed)
		elapse(time.Minute)
		write(t, f, "changed", "created", "short-lived")
		for _, key := range []string{"deleted", "short-lived"} {
			require.NoError(t, f.Delete(t.Context(), key, backend.DeleteOptions{}))
		}
		elapse(invalidation.BatchPause)
		require.Equal(t, []string{"changed", "created", "deleted", "short-lived"}, r.keys())
	})
}

// An idle follower makes one call a second and holds no keys, however many the storage has.
func TestFollowIdleCost(t *testing.T) {
	for _, keys := range []int{10, 10_000} {
		following(t, nil, func(t *testing.T, f *faulty, s *Store, r *record) {
			for i := range keys {
				write(t, f, fmt.Sprint("k/", i))
			}
			s.Follow(r.changed)
			elapse(time.Minute)
			require.InDelta(t, 60, f.changes.Load(), 3)
			require.Zero(t, f.lists.Load()+f.gets.Load())
			named, log := r.take()
			require.Empty(t, named)
			require.Empty(t, log)

			f.set(feedFails)
			elapse(2 * mirror.MaxLag)
			require.Empty(t, r.keys(), "an outage names all keys that the follower holds")
		})
	}
}

func TestFollowBatchesUnderLoad(t *testing.T) {
	following(t, nil, func(t *testing.T, f *faulty, s *Store, r *record) {
		s.Follow(r.changed)
		for i := range 1000 {
			write(t, f, fmt.Sprint("k/", i))
			elapse(time.Millisecond)
		}
		elapse(invalidation.BatchPause)
		require.Len(t, r.keys(), 1000)
		require.LessOrEqual(t, f.changes.Load(), int64(time.Second/invalidation.BatchPause)+5)
	})
}

// However the feed fails, everything that the host holds is named within mirror.MaxLag, including misses.
func TestFollowOutage(t *testing.T) {
	for name, fault := range map[string]feedFault{"fails": feedFails, "hangs": feedHangs, "lags": feedLags} {
		t.Run(name, func(t *testing.T) {
			following(t, nil, func(t *testing.T, f *faulty, s *Store, r *record) {
				write(t, f, "read", "not-read")
				changed := &record{}
				s.FollowOutages(changed.changed, r.changed)
				read(t, s, "read", "miss")
				elapse(time.Minute)
				f.set(fault)
				elapse(mirror.MaxLag - 2*invalidation.ChangesWait - 2*invalidation.BatchPause)
				require.Empty(t, r.keys(), "a short disturbance")
				elapse(2*invalidation.ChangesWait + 2*invalidation.BatchPause)
				named, log := r.take()
				require.Equal(t, []string{"miss read"}, named)
				require.Contains(t, log, "[WARN]  standby_reads: cannot tell which keys have changed")

				read(t, s, "read")
				elapse(invalidation.FlushInterval)
				require.Equal(t, []string{"read"}, r.keys(), "a read that still succeeds is not cached for long")
				write(t, f, "miss")
				elapse(invalidation.OutageLogInterval)
				_, log = r.take()
				require.Contains(t, log, "[ERROR]")

				f.set(feedWorks)
				elapse(maxRetryPause + invalidation.ChangesWait + invalidation.BatchPause)
				require.Equal(t, []string{"miss"}, changed.keys())
				read(t, s, "read")
				elapse(time.Minute)
				named, log = r.take()
				require.Empty(t, named)
				require.Contains(t, log, "has caught up")
			})
		})
	}
}

// After TooOld, keys that were created or deleted in the meantime are named too, and so is a key whose read
// began before.
func TestFollowAfterTooOld(t *testing.T) {
	following(t, nil, func(t *testing.T, f *faulty, s *Store, r *record) {
		write(t, f, "deleted", "late")
		s.FollowOutages(r.changed, func(...string) {})
		read(t, s, "deleted")
		reads := s.BeginReads()
		late, err := f.Get(t.Context(), "late", backend.GetOptions{})
		require.NoError(t, err)
		f.SetChangeLogSize(1)
		f.set(feedFails)
		elapse(time.Minute)
		for _, key := range []string{"deleted", "late"} {
			require.NoError(t, f.Delete(t.Context(), key, backend.DeleteOptions{}))
		}
		want := []string{"deleted"}
		for i := range backend.PageSize + 1 {
			want = append(want, fmt.Sprintf("k/%05d", i))
		}
		write(t, f, want[1:]...)
		f.set(feedWorks)
		elapse(time.Minute)
		require.Equal(t, want, r.keys())

		reads.ServedEntry(t.Context(), "late", late)
		write(t, f, "next")
		elapse(invalidation.BatchPause)
		require.Equal(t, []string{"late", "next"}, r.keys())
	})
}

// Follow waits for a storage that does not answer, and says so.
func TestFollowWaitsForTheFirstCursor(t *testing.T) {
	following(t, nil, func(t *testing.T, f *faulty, s *Store, r *record) {
		f.set(feedFails)
		follows := make(chan struct{})
		go func() {
			defer close(follows)
			s.Follow(r.changed)
		}()
		elapse(10 * time.Second)
		_, log := r.take()
		require.Contains(t, log, "too few members")
		select {
		case <-follows:
			t.Fatal("Follow has returned")
		default:
		}
		f.set(feedWorks)
		<-follows
	})
}
