package watch

import (
	"context"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/listing"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
)

// fakeRing gives a Watcher the stamps that a test chooses, on the clock of synctest.
type fakeRing struct {
	t *testing.T
	w *Watcher

	mu     sync.Mutex
	stamps map[string]uint64
}

// withFakeRing runs a test with the keys p/a at index 10 and p/b at index 20.
func withFakeRing(t *testing.T, test func(t *testing.T, r *fakeRing)) {
	synctest.Test(t, func(t *testing.T) {
		c := core.New(core.Config{})
		r := &fakeRing{t: t, stamps: map[string]uint64{"p/a": 10, "p/b": 20}}
		r.w = New(c, r, r, nil)
		r.w.Start()
		defer c.Wait()
		defer c.BeginClose()
		test(t, r)
	})
}

func (r *fakeRing) ReadCommitted(_ context.Context, key string, _ bool) (register.Value, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return register.Value{Live: true, Hidden: true, Shown: r.stamps[key]}, nil
}

func (r *fakeRing) ReadStamps(_ context.Context, prefix, _ string) (*listing.Page, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	page := &listing.Page{Stamps: map[string]uint64{}, Ended: true}
	for key, stamp := range r.stamps {
		if strings.HasPrefix(key, prefix) {
			page.Stamps[key] = stamp
		}
	}
	return page, nil
}

// set changes a key, and waits until the Watcher has read it.
func (r *fakeRing) set(key string, stamp uint64) {
	r.mu.Lock()
	r.stamps[key] = stamp
	r.mu.Unlock()
	r.w.rereadKeys([]string{key})
	synctest.Wait()
}

// watch watches the prefix p/. It returns 0 if the timeout passes first.
func (r *fakeRing) watch(after uint64, timeout time.Duration) uint64 {
	return r.watchTarget(targetName{"p/", true}, after, timeout)
}

func (r *fakeRing) watchTarget(name targetName, after uint64, timeout time.Duration) uint64 {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	x, err := r.w.acquire(name)
	if err != nil {
		r.t.Error(err)
		return 0
	}
	defer r.w.release(x)
	index, _ := r.w.wait(ctx, x, after)
	return index
}

// A caller that was away during a change with a lower index is woken, however long it was away.
func TestReturningCallerIsWoken(t *testing.T) {
	for _, away := range []time.Duration{0, time.Second, 19 * time.Second, 23 * time.Second, 29 * time.Second, time.Hour} {
		withFakeRing(t, func(t *testing.T, r *fakeRing) {
			require.EqualValues(t, 20, r.watch(0, time.Second))
			r.set("p/slow", 15)
			<-time.After(away)
			require.EqualValues(t, 20, r.watch(20, 2*time.Second), "after %v", away)
		})
	}
}

// loop runs a caller that watches p/ from index 20 for a duration, with the given timeout for each call. The
// result returns the times at which it was woken.
func (r *fakeRing) loop(duration, timeout time.Duration) (wakeups func() []time.Duration) {
	began, done := time.Now(), make(chan []time.Duration, 1)
	go func() {
		var at []time.Duration
		for after := uint64(20); time.Since(began) < duration; {
			if index := r.watch(after, min(timeout, duration-time.Since(began))); index != 0 {
				after, at = index, append(at, time.Since(began))
			}
		}
		done <- at
	}()
	synctest.Wait()
	return func() []time.Duration { return <-done }
}

// A caller that passes back the index of its last Watch gets only the periodic wakeup, whatever its timeout.
func TestIdlePrefixWakesOnlyPeriodically(t *testing.T) {
	for _, timeout := range []time.Duration{700 * time.Millisecond, 7 * time.Second, time.Hour} {
		withFakeRing(t, func(t *testing.T, r *fakeRing) {
			require.EqualValues(t, 20, r.watch(0, time.Second))
			wakeups := r.loop(2*maxWakePeriod+time.Minute, timeout)
			r.w.legacy.rereadAll() // as when a member falls silent in a ring without the change feed
			r.set("p/a", 10)       // the feed may report a key that has not changed
			require.Equal(t, []time.Duration{maxWakePeriod, 2 * maxWakePeriod}, wakeups(), "with a timeout of %v", timeout)
		})
	}
}

// The index of a key, and that of an empty prefix, stand for exactly one state.
func TestExactIndexNeverWakes(t *testing.T) {
	withFakeRing(t, func(t *testing.T, r *fakeRing) {
		require.Zero(t, r.watchTarget(targetName{"p/a", false}, 10, time.Hour))
		require.Zero(t, r.watchTarget(targetName{"missing", false}, 1, time.Hour))
		require.Zero(t, r.watchTarget(targetName{"empty/", true}, 1, time.Hour))
	})
}

// Callers that got their index elsewhere are woken once, together.
func TestIndexFromElsewhereWakesOnce(t *testing.T) {
	withFakeRing(t, func(t *testing.T, r *fakeRing) {
		for _, wakeups := range []func() []time.Duration{r.loop(time.Minute, time.Hour), r.loop(time.Minute, 7*time.Second)} {
			require.Equal(t, []time.Duration{unexpectedDelay}, wakeups())
		}
	})
}

// A late change wakes a waiting caller at once, and shortens the period of the wakeups until the index rises.
func TestLateChangeWakesWaitingCaller(t *testing.T) {
	withFakeRing(t, func(t *testing.T, r *fakeRing) {
		require.EqualValues(t, 20, r.watch(0, time.Second))
		wakeups := r.loop(4*time.Minute, time.Hour)
		r.set("p/slow", 15)
		<-time.After(time.Minute)
		r.set("p/new", 30)
		require.Equal(t, []time.Duration{0, minWakePeriod, 3 * minWakePeriod, time.Minute}, wakeups())
	})
}

// A caller with an outdated listing is woken whatever the other callers of the prefix do.
func TestOtherCallersHideNoChange(t *testing.T) {
	for _, c := range []struct {
		name   string
		others func(r *fakeRing)
		within time.Duration
	}{
		{"another is waiting", func(r *fakeRing) { r.loop(time.Minute, 7*time.Second) }, unexpectedInterval},
		{"another has given up", func(r *fakeRing) { r.loop(time.Minute, time.Hour)(); <-time.After(2 * retryWindow) }, unexpectedInterval},
		{"another returns later", func(r *fakeRing) {
			r.watch(0, time.Second)
			time.AfterFunc(time.Second, func() { r.watch(20, time.Second) })
		}, 2 * unexpectedInterval},
		{"another has left for good", func(r *fakeRing) { r.watch(0, time.Second) }, minWakePeriod},
	} {
		withFakeRing(t, func(t *testing.T, r *fakeRing) {
			require.EqualValues(t, 20, r.watch(0, time.Second))
			r.set("p/slow", 15)
			c.others(r)
			require.EqualValues(t, 20, r.watch(20, c.within+time.Millisecond), c.name)
			<-time.After(time.Minute) // for the others to finish
		})
	}
}

// A caller whose calls time out does not lose a wakeup that falls between two of them.
func TestWakeupBetweenAttempts(t *testing.T) {
	withFakeRing(t, func(t *testing.T, r *fakeRing) {
		require.Zero(t, r.watch(20, unexpectedDelay/2))
		<-time.After(unexpectedDelay)
		require.EqualValues(t, 20, r.watch(20, 2*unexpectedInterval))
	})
}

func TestExpectedCallersAreLimited(t *testing.T) {
	var e expected
	now := time.Now()
	for range maxWatches + 1 {
		e.add(now, returnWindow)
	}
	require.Len(t, e, maxWatches)
	require.True(t, e.take(now.Add(returnWindow)))
	require.False(t, e.take(now.Add(returnWindow+1)))
}
