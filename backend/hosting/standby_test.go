package hosting

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/host/invalidation"
	"github.com/chord-plugin/chord-plugin/internal/host/mirror"
)

func TestStandbysForwardUnlessTheStanzaSaysOtherwise(t *testing.T) {
	for value, want := range map[string]bool{"": false, "auto": false, "false": false, "true": true} {
		stanza := map[string]string{}
		if value != "" {
			stanza["standby_reads"] = value
		}
		following(t, stanza, func(t *testing.T, _ *faulty, s *Store, r *record) {
			require.Equal(t, want, s.StandbyReads(), value)
			_, log := r.take()
			require.Equal(t, want, strings.Contains(log, "[WARN]  standby_reads = true is deprecated"), log)
		})
	}
}

func TestNothingIsObservedByDefault(t *testing.T) {
	following(t, nil, func(t *testing.T, _ *faulty, s *Store, _ *record) {
		lead(t, s)
		require.NoError(t, put(t, s, "k", "v"))
		read(t, s, "k")
		require.Nil(t, s.observer.Load())
	})
}

// standby follows as a host that reloads the keys under table/.
func standby(s *Store, r *record) *Standby {
	return s.FollowAsStandby(StandbyOptions{
		Changed: r.changed, Unverified: r.changed,
		Reloads:    func(key string) bool { return strings.HasPrefix(key, "table/") },
		OnlyCached: func(key string) bool { return strings.HasPrefix(key, "token/") },
	})
}

// A standby that finds no feed after all refuses requests, and
// starts to serve them when the feed appears.
func TestStandbyWithoutFeed(t *testing.T) {
	following(t, nil, func(t *testing.T, f *faulty, s *Store, r *record) {
		f.set(feedMissing)
		began := time.Now()
		b := standby(s, r)
		require.Equal(t, mirror.MaxLag, time.Since(began))
		read(t, s, "table/a")
		write(t, f, "table/b", "token/t")
		elapse(time.Minute)
		_, err := b.Get(t.Context(), "k")
		require.ErrorIs(t, err, backend.ErrNotReady)
		require.True(t, b.CanForward())
		require.Zero(t, f.lists.Load())
		_, log := r.take()
		require.Contains(t, log, "finish the upgrade of the ring")

		f.set(feedWorks)
		elapse(maxRetryPause)
		require.Equal(t, []string{"table/a", "table/b"}, r.keys())
		_, err = b.Get(t.Context(), "k")
		require.NoError(t, err)
	})
}

func TestStandbyRefusesInAnOutage(t *testing.T) {
	following(t, nil, func(t *testing.T, f *faulty, s *Store, r *record) {
		write(t, f, "table/a")
		b := standby(s, r)
		read(t, s, "table/a", "token/t")
		f.set(feedHangs)
		f.getDelay.Store(int64(time.Hour))
		elapse(mirror.MaxLag - time.Millisecond)
		require.NoError(t, b.Check())
		elapse(time.Millisecond)
		_, err := b.Get(t.Context(), "k")
		require.ErrorIs(t, err, backend.ErrNotReady)
		elapse(time.Minute)
		require.Equal(t, []string{"token/t"}, r.keys())
		require.False(t, b.CanForward())
		f.getDelay.Store(0)
		elapse(invalidation.ReadProbeTimeout + 2*invalidation.ReadProbeInterval)
		require.True(t, b.CanForward())

		f.set(feedWorks)
		elapse(time.Minute)
		_, err = b.Get(t.Context(), "k")
		require.NoError(t, err)
		gets := f.gets.Load()
		elapse(time.Minute)
		require.LessOrEqual(t, f.gets.Load()-gets, int64(60), "the probes end with the outage, which leaves one read of the journal a second")
	})
}

// A request is refused as soon as the time is up, even if the goroutine that names keys has not run, as
// after a pause of the process.
func TestStandbyRefusesBeforeItHasInvalidated(t *testing.T) {
	following(t, nil, func(t *testing.T, f *faulty, s *Store, _ *record) {
		resume := make(chan struct{})
		defer close(resume)
		stuck := func(...string) { <-resume }
		b := s.FollowAsStandby(StandbyOptions{Changed: stuck, Unverified: stuck})
		write(t, f, "k")
		elapse(mirror.MaxLag)
		_, err := b.Get(t.Context(), "k")
		require.ErrorIs(t, err, backend.ErrNotReady)
	})
}

// The active server is the only writer, so it needs no feed, and no record of its reads.
func TestActiveServerDoesNotRefuse(t *testing.T) {
	following(t, nil, func(t *testing.T, f *faulty, s *Store, r *record) {
		b, lock := standby(s, r), s.NewLock("lock", "v")
		_, err := lock.Lock(nil)
		require.NoError(t, err)
		require.NoError(t, s.Register(lock))
		f.set(feedFails)
		elapse(2 * mirror.MaxLag)
		_, err = b.Get(t.Context(), "k")
		require.NoError(t, err)
		r.take()
		s.observer.Load().Reset()
		synctest.Wait()
		require.Empty(t, r.keys(), "a reset names all keys whose reads were recorded")

		require.NoError(t, lock.Unlock())
		_, err = b.Get(t.Context(), "k")
		require.ErrorIs(t, err, backend.ErrNotReady)
	})
}

// OpenBao skips a namespace whose parent it has not loaded yet, and keeps an identity that it fails to read.
func TestStandbyIsRemindedToReload(t *testing.T) {
	following(t, nil, func(t *testing.T, f *faulty, s *Store, r *record) {
		standby(s, r)
		write(t, f, "table/child", "table/ignored", "table/parent")
		elapse(invalidation.BatchPause)
		require.Equal(t, []string{"table/child", "table/ignored", "table/parent"}, r.keys())
		read(t, s, "table/parent")
		elapse(2 * invalidation.FlushInterval)
		require.Equal(t, []string{"table/child", "table/ignored"}, r.keys())
		read(t, s, "table/child")
		elapse(invalidation.MaxReminders * invalidation.FlushInterval)
		require.Equal(t, []string{"table/ignored"}, r.keys())
		elapse(time.Minute)
		require.Empty(t, r.keys())
	})
}

// OpenBao can leave keys in its queue until the next call of its hook.
func TestStandbyIsNudged(t *testing.T) {
	following(t, nil, func(t *testing.T, f *faulty, s *Store, _ *record) {
		calls := make(chan int, 100)
		hook := func(keys ...string) { calls <- len(keys) }
		s.FollowAsStandby(StandbyOptions{Changed: hook, Unverified: hook})
		elapse(invalidation.ChangesWait / 2)
		write(t, f, "k")
		elapse(invalidation.FirstNudge)
		require.Len(t, calls, 2)
		require.Equal(t, []int{1, 0}, []int{<-calls, <-calls})
		elapse(time.Minute)
		require.InDelta(t, 65, len(calls), 3)
	})
}

// OpenBao queues the keys that it is given, so a revoked token can wait behind many of them. The standby does
// not rely on its caches until it has had time to drop them, and then does so for good.
func TestStandbyWaitsForItsBacklog(t *testing.T) {
	const backlog = mirror.MaxLag + time.Second
	following(t, nil, func(t *testing.T, f *faulty, s *Store, r *record) {
		b := standby(s, r)
		for i := range int(backlog / invalidation.CostPerKey) {
			s.BeginReads().ServedEntry(t.Context(), fmt.Sprint("k/", i), nil)
		}
		f.set(feedFails)
		elapse(mirror.MaxLag)
		f.set(feedWorks)
		elapse(backlog / 2)
		_, err := b.Get(t.Context(), "k")
		require.ErrorIs(t, err, backend.ErrNotReady)
		require.True(t, b.CanForward())

		elapse(backlog)
		r.take()
		for range 100 {
			_, err = b.Get(t.Context(), "k")
			require.NoError(t, err)
			elapse(100 * time.Millisecond)
		}
		require.Empty(t, r.keys())
	})
}

// A first cursor takes long in a large storage. A host that read before it would have to be told of all keys.
func TestStandbyWaitsForASlowFirstCursor(t *testing.T) {
	for name, test := range map[string]struct{ getDelay, want time.Duration }{
		"large storage": {0, 3 * mirror.MaxLag},
		"no quorum":     {time.Hour, mirror.MaxLag},
	} {
		t.Run(name, func(t *testing.T) {
			following(t, nil, func(t *testing.T, f *faulty, s *Store, r *record) {
				f.set(feedHangs)
				f.getDelay.Store(int64(test.getDelay))
				defer time.AfterFunc(3*mirror.MaxLag, func() { f.set(feedWorks) }).Stop()
				began := time.Now()
				standby(s, r)
				require.InDelta(t, test.want, time.Since(began), float64(time.Second))
				synctest.Wait()
				_, log := r.take()
				require.Contains(t, log, "[INFO]  standby_reads: waiting for the first cursor")
			})
		})
	}
}
