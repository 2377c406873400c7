package integration

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/harness/cluster"
	"github.com/chord-plugin/chord-plugin/internal/harness/process"
)

// TestKillOne kills one of five members. The others must keep serving.
func TestKillOne(t *testing.T) {
	r := startRing(t)
	l := r.startLoad()
	r.must(r.Members[1].Kill())
	killed := l.Now()
	l.Run(5 * time.Second)
	back := l.Now()
	r.must(r.Members[1].Restart(r.ctx))
	l.Run(time.Second)
	report := l.Stop()
	others := append([]*cluster.Member{r.Members[0]}, r.Members[2:]...)
	r.requireWrites(report, killed, back, others...)
	r.check(report)
}

// TestKillTwo kills two of five members, the most that five owners tolerate, and restarts them. They must
// then return the writes that they missed.
func TestKillTwo(t *testing.T) {
	r := startRing(t)
	l := r.startLoad()
	r.must(r.Members[0].Kill())
	r.must(r.Members[3].Kill())
	killed := l.Now()
	l.Run(4 * time.Second)
	back := l.Now()
	survivors := []*cluster.Member{r.Members[1], r.Members[2], r.Members[4]}

	const keys = 50
	api := r.targets(survivors...)[0].Backend
	for i := range keys {
		_, err := api.Put(r.ctx, fmt.Sprintf("missed/%d", i), []byte("two were down"), backend.PutOptions{})
		r.must(err)
	}
	require.Len(t, r.holders("missed/0"), 3, "three members are up")

	r.must(r.Members[0].Restart(r.ctx))
	r.must(r.Members[3].Restart(r.ctx))
	l.Run(time.Second)
	report := l.Stop()
	r.requireWrites(report, killed, back, survivors...)
	r.check(report)

	// Reads at the restarted members return everything that they missed.
	for _, target := range r.targets(r.Members[0], r.Members[3]) {
		for i := range keys {
			key := fmt.Sprintf("missed/%d", i)
			e, err := target.Backend.Get(r.ctx, key, backend.GetOptions{})
			r.must(err)
			require.NotNil(t, e, key)
			require.Equal(t, "two were down", string(e.Value))
		}
	}
	t.Logf("after the reads %v hold the newest copy of one of the keys", r.holders("missed/0"))

	// A write reaches all owners of its key.
	api = r.targets(r.Members[0])[0].Backend
	for i := range keys {
		key := fmt.Sprintf("missed/%d", i)
		_, err := api.Put(r.ctx, key, []byte("all are back"), backend.PutOptions{})
		r.must(err)
		r.must(process.Wait(r.ctx, "all owners of "+key, func(context.Context) error {
			if have := r.holders(key); len(have) != len(r.Members) {
				return fmt.Errorf("only %v have it", have)
			}
			return nil
		}))
	}
}

// holders returns the owners that hold the newest copy of key, according to the third member.
func (r *ring) holders(key string) []string {
	r.t.Helper()
	where, err := r.Members[2].Locate(r.ctx, key)
	r.must(err)
	newest := uint64(0)
	for _, o := range where.Owners {
		newest = max(newest, o.Index)
	}
	var names []string
	for _, o := range where.Owners {
		if o.Live && o.Index == newest {
			names = append(names, o.Name)
		}
	}
	return names
}

// TestKillAll kills all members at once under load, and restarts them. No acknowledged write may be lost.
func TestKillAll(t *testing.T) {
	r := startRing(t)
	l := r.startLoad()
	for round := range 2 {
		for _, m := range r.Members {
			r.must(m.Kill())
		}
		start := time.Now()
		r.must(r.Start(r.ctx))
		t.Logf("round %d: all members serving again after %d ms", round+1, time.Since(start).Milliseconds())
		l.Run(time.Second)
	}
	report := l.Stop()
	r.check(report)
}

// TestRestartOften restarts one member twenty times within a minute. Each time it must serve again, and its
// previous incarnation must not cause a name conflict.
func TestRestartOften(t *testing.T) {
	r := startRing(t)
	l := r.startLoad()
	start, m := l.Now(), r.Members[2]
	for i := range 20 {
		if i%2 == 0 {
			r.must(m.Kill())
		} else {
			r.must(m.Stop())
		}
		r.must(m.Restart(r.ctx))
	}
	ended := l.Now()
	t.Logf("twenty restarts in %d ms", (ended - start).Milliseconds())
	l.Run(500 * time.Millisecond)
	report := l.Stop()
	r.requireWrites(report, start, ended, r.Members[0], r.Members[1], r.Members[3], r.Members[4])
	r.check(report)
}

// TestNoQuorum kills three of five members. Operations must fail at their deadline and report how many
// owners answered. When the members return, the ring must recover on its own and complete an operation that
// was waiting.
func TestNoQuorum(t *testing.T) {
	r := startRing(t)
	target := r.targets(r.Members[0])[0].Backend
	index, err := target.Put(r.ctx, "k", []byte("before"), backend.PutOptions{})
	r.must(err)
	down := r.Members[2:]
	for _, m := range down {
		r.must(m.Kill())
	}

	const timeout = 2 * time.Second
	call := func(what string, f func(context.Context) error) *backend.Error {
		ctx, cancel := context.WithTimeout(r.ctx, timeout)
		defer cancel()
		start := time.Now()
		err := f(ctx)
		took := time.Since(start)
		e := new(backend.Error)
		require.ErrorAs(t, err, &e, what)
		t.Logf("%s: after %d ms: %v", what, took.Milliseconds(), err)
		require.Greater(t, took, timeout/2, "%s: it should have waited", what)
		return e
	}
	e := call("get", func(ctx context.Context) error {
		_, err := target.Get(ctx, "k", backend.GetOptions{})
		return err
	})
	require.Equal(t, backend.NoQuorum, e.Code)
	require.Equal(t, []int{2, 5}, []int{e.Answered, e.Owners})
	put := call("put of a new key", func(ctx context.Context) error {
		_, err := target.Put(ctx, "new", []byte("x"), backend.PutOptions{})
		return err
	})
	// The outcome is unknown if the put was forwarded to another owner, which may still apply it.
	require.Contains(t, []backend.Code{backend.NoQuorum, backend.UnknownOutcome}, put.Code)
	require.Less(t, put.Answered, 3)
	e = call("conditional put", func(ctx context.Context) error {
		_, err := target.Put(ctx, "k", []byte("x"), backend.PutOptions{If: backend.IfIndex(index)})
		return err
	})
	require.Contains(t, []backend.Code{backend.NoQuorum, backend.UnknownOutcome}, e.Code)
	require.Less(t, e.Answered, 3)
	e = call("list", func(ctx context.Context) error {
		_, err := target.List(ctx, backend.ListQuery{})
		return err
	})
	require.Equal(t, backend.NoQuorum, e.Code)

	stale, err := target.Get(r.ctx, "k", backend.GetOptions{Stale: true})
	r.must(err)
	require.Equal(t, "before", string(stale.Value), "a stale read needs one owner")

	// An operation with a longer timeout waits, and succeeds when the members return.
	waiting := make(chan error, 1)
	go func() {
		_, err := target.Put(r.ctx, "waits", []byte("and is done"), backend.PutOptions{})
		waiting <- err
	}()
	for _, m := range down {
		r.must(m.Start())
	}
	start := time.Now()
	r.must(r.WaitAlive(r.ctx))
	select {
	case err := <-waiting:
		r.must(err)
	case <-time.After(10 * time.Second):
		t.Fatal("the waiting operation did not complete")
	}
	t.Logf("recovered %d ms after the three members started", time.Since(start).Milliseconds())
	for _, target := range r.targets() {
		e, err := target.Backend.Get(r.ctx, "waits", backend.GetOptions{})
		r.must(err)
		require.Equal(t, "and is done", string(e.Value))
	}
	late, err := target.Get(r.ctx, "new", backend.GetOptions{})
	r.must(err)
	if late != nil && put.Code == backend.NoQuorum {
		t.Error("a put took effect although it failed with NoQuorum, which guarantees no effect")
	}
}

// TestWipedMember deletes a member's data. It must rejoin under the same name as a new member, and receive
// all keys.
func TestWipedMember(t *testing.T) {
	t.Parallel()
	r := startRing(t)
	keys := r.fill(50, 100)
	m := r.Members[4]
	before := r.idOf(m)
	r.must(m.Kill())
	r.must(m.Wipe())
	r.must(m.Restart(r.ctx))
	r.awaitFinal(r.Members...)
	require.NotEqual(t, before, r.idOf(m), "the member kept its old ID")
	for _, key := range keys {
		require.Len(t, r.holders(key), len(r.Members), key)
	}
	r.verify()
}
