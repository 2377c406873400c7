package session

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/google/go-cmp/cmp"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
)

const step = 3 * time.Second

func first(string) int { return 0 }

// at returns a value with the given index and lifetime.
func at(index uint64, lasts time.Duration) *register.Value {
	return &register.Value{Live: true, Hidden: true, Shown: index, Expires: lasts}
}

func due(t *testing.T, l *Lifetimes, now time.Duration, rank func(string) int, want ...Due) {
	t.Helper()
	if diff := cmp.Diff(want, l.Due(now, 10, rank)); diff != "" {
		t.Errorf("at %v: %s", now, diff)
	}
}

// TestLifetimes checks that a register is due after it has had the same index for its lifetime plus 1/64.
func TestLifetimes(t *testing.T) {
	l := NewLifetimes(step, 10)
	l.Observe(time.Second, "k", at(7, 64*time.Second))
	l.Observe(60*time.Second, "k", at(7, 64*time.Second))
	due(t, l, 66*time.Second-1, first)
	due(t, l, 66*time.Second, first, Due{"k", 7})
	due(t, l, 66*time.Second, first) // only once per step
	due(t, l, 66*time.Second+step, first, Due{"k", 7})
	// A new write, followed by a late observation of the old one.
	l.Observe(70*time.Second, "k", at(9, 64*time.Second))
	l.Observe(71*time.Second, "k", at(7, 64*time.Second))
	due(t, l, 135*time.Second-1, first)
	due(t, l, 135*time.Second, first, Due{"k", 9})
	// The key stops expiring, expires again, and is then deleted.
	l.Observe(136*time.Second, "k", at(10, 0))
	l.Observe(137*time.Second, "k", at(11, time.Second))
	l.Observe(138*time.Second, "k", &register.Value{})
	if due(t, l, time.Hour, first); l.Len() != 0 {
		t.Errorf("%d registers are tracked", l.Len())
	}
}

// TestNext checks the time of the next check, with and without failures.
func TestNext(t *testing.T) {
	l := NewLifetimes(step, 10)
	next := func(want time.Duration, known bool) {
		t.Helper()
		if at, ok := l.Next(); at != want || ok != known {
			t.Errorf("next at %v, %v; want %v, %v", at, ok, want, known)
		}
	}
	next(0, false)
	l.Observe(0, "late", at(1, 128*time.Second))
	next(130*time.Second, true)
	l.Observe(0, "k", at(1, 64*time.Second))
	next(65*time.Second, true)
	l.Failed(65*time.Second, "k")
	next(65*time.Second+step/2, true)
	l.Failed(130*time.Second, "k")
	next(130*time.Second, true)
	l.Observe(0, "late", &register.Value{})
	next(130*time.Second+step, true)
}

// TestRanks checks that each owner waits one step longer than the previous one, and that a former owner
// stops tracking the key.
func TestRanks(t *testing.T) {
	l := NewLifetimes(step, 10)
	rank := 2
	ranks := func(string) int { return rank }
	l.Observe(0, "k", at(1, 64*time.Second))
	due(t, l, 65*time.Second+2*step-1, ranks)
	due(t, l, 65*time.Second+2*step, ranks, Due{"k", 1})
	rank = -1
	if due(t, l, time.Hour, ranks); l.Len() != 0 {
		t.Errorf("%d registers are tracked", l.Len())
	}
}

// TestLifetimesAreBounded checks that registers beyond the capacity are tracked later, and that Due
// respects its limit.
func TestLifetimesAreBounded(t *testing.T) {
	l := NewLifetimes(step, 100)
	for n := range 150 {
		l.Observe(time.Duration(150-n), fmt.Sprint(n), at(1, time.Second))
	}
	if l.Len() != 100 {
		t.Errorf("%d registers are tracked", l.Len())
	}
	asked := 0
	got := l.Due(time.Hour, 30, func(string) int { asked++; return 0 })
	if len(got) != 30 || asked != 30 || got[0].Key != "99" || got[29].Key != "70" {
		t.Errorf("asked for %d: %v", asked, got)
	}
	l.Observe(time.Hour, "99", &register.Value{})
	l.Observe(time.Hour, "149", at(1, time.Second))
	if l.Len() != 100 {
		t.Errorf("%d registers are tracked", l.Len())
	}
}

// TestFailed checks that a failed register is retried from a separate queue with exponential backoff, until
// it changes.
func TestFailed(t *testing.T) {
	l := NewLifetimes(step, 10)
	again := func(now time.Duration, want ...Due) {
		t.Helper()
		if diff := cmp.Diff(want, l.DueRetries(now, 10, first)); diff != "" {
			t.Errorf("at %v: %s", now, diff)
		}
	}
	l.Observe(0, "k", at(1, 64*time.Second))
	l.Observe(1, "other", at(1, 64*time.Second))
	due(t, l, 65*time.Second+1, first, Due{"k", 1}, Due{"other", 1})
	now := 65 * time.Second
	for _, halves := range []time.Duration{1, 2, 4, 8, 16, 32, 32} {
		l.Failed(now, "k")
		again(now + halves*step/2 - 1)
		now += halves * step / 2
		if halves > 1 {
			due(t, l, now, first, Due{"other", 1})
		}
		again(now, Due{"k", 1})
		again(now + halves*step/2 - 1)
	}
	l.Observe(now, "k", at(2, 64*time.Second))
	l.Observe(now, "other", &register.Value{})
	now += 65 * time.Second
	again(now)
	due(t, l, now, first, Due{"k", 2})
	l.Failed(now, "other") // no longer tracked
	l.Failed(now, "k")
	if l.Observe(now, "k", &register.Value{}); l.Len() != 0 {
		t.Errorf("%d registers are tracked", l.Len())
	}
	again(now + time.Hour)
}

// TestWriteReplacesLifetime checks that only the lifetime of the latest write counts, be it longer or shorter.
func TestWriteReplacesLifetime(t *testing.T) {
	l := NewLifetimes(step, 10)
	l.Observe(0, "longer", at(1, 2*time.Second))
	l.Observe(0, "shorter", at(1, time.Hour))
	l.Observe(time.Second, "longer", at(2, 128*time.Second))
	l.Observe(time.Second, "shorter", at(2, 64*time.Second))
	due(t, l, 66*time.Second-1, first)
	due(t, l, 66*time.Second, first, Due{"shorter", 2})
	l.Observe(66*time.Second, "shorter", &register.Value{})
	due(t, l, 131*time.Second-1, first)
	due(t, l, 131*time.Second, first, Due{"longer", 2})
}

// TestShortSessions checks that the second owner does not wait a whole step for a live session with a short TTL.
func TestShortSessions(t *testing.T) {
	const short, usual = 3200 * time.Millisecond, 12800 * time.Millisecond
	key := register.SessionKey("s")
	second := func(string) int { return 1 }
	for _, test := range []struct {
		session register.Session
		step    time.Duration
	}{
		{register.Session{State: register.SessionLive, TTL: short}, 100 * time.Millisecond},
		{register.Session{State: register.SessionLive, TTL: usual}, step},
		{register.Session{State: register.SessionEnded, TTL: short, Delay: short}, step},
	} {
		l := NewLifetimes(step, 10)
		v := at(1, test.session.Lifetime())
		v.Data = register.AppendSession(nil, &test.session)
		l.Observe(0, key, v)
		turn := v.Expires + v.Expires/64 + test.step
		due(t, l, turn-1, second)
		due(t, l, turn, second, Due{key, 1})
		l.Failed(turn, key)
		if next, _ := l.Next(); next != turn+test.step/2 {
			t.Errorf("%+v is retried after %v", test.session, next-turn)
		}
	}
}

func TestLongLifetimesHaveTheirOwnShare(t *testing.T) {
	l := NewLifetimes(time.Second, 2*longShare)
	for _, key := range []string{"a", "b", "c"} {
		l.Observe(0, key, at(1, Horizon))
	}
	require.True(t, l.HasRoomFor("x", 2*Horizon, Horizon), "shorter lifetimes take none of it")
	l.Observe(0, "x", at(1, 2*Horizon))
	l.Observe(0, "y", at(1, 2*Horizon))
	require.False(t, l.HasRoomFor("z", 2*Horizon, Horizon))
	require.True(t, l.HasRoomFor("z", 2*Horizon, 2*Horizon), "a key that is due needs none")
	l.Observe(0, "x", at(2, Horizon))
	require.True(t, l.HasRoomFor("z", 2*Horizon, Horizon))
	l.Observe(0, "z", at(1, 2*Horizon))
	l.Forget("y")
	require.True(t, l.HasRoomFor("y", 2*Horizon, Horizon))
}
