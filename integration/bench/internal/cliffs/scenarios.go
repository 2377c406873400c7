package cliffs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/harness/process"
	"github.com/chord-plugin/chord-plugin/internal/testutil/measure"
)

const (
	// lockTTL is the TTL of the locks and keys whose end matters.
	lockTTL = 10 * time.Second
	// overloadTimeout is the timeout of calls under overload.
	overloadTimeout = 2 * time.Second
)

func anyKey(prefix string) string { return fmt.Sprint(prefix, rand.N(1_000_000)) }

// overload sends locked puts on a fixed schedule. Capacity is the rate of 64 callers.
func (r *run) overload(ctx context.Context) error {
	l, err := r.hold(ctx, "lock", time.Hour)
	if err != nil {
		return err
	}
	put := func(ctx context.Context) error { return l.put(ctx, anyKey("data/")) }
	capacity, err := measure.Load{Clients: 64, Duration: r.duration}.Run(ctx, func(ctx context.Context, _, _ int) error { return put(ctx) })
	if err != nil {
		return err
	}
	var puts, renewals outcomes
	var wg sync.WaitGroup
	peak, began := process.Peak(r.pids()...), time.Now()
	wg.Go(func() { renewals.offer(ctx, 4, r.duration, l.renew) })
	puts.offer(ctx, capacity.Rate()*float64(r.size)/100, r.duration, put)
	rate := float64(puts.done.Load()) / time.Since(began).Seconds()
	wg.Wait()
	memory, err := peak()
	r.report("per second at capacity", capacity.Rate())
	r.report("percent of capacity committed", 100*rate/capacity.Rate())
	r.report("refused", float64(puts.refused.Load()))
	r.report("timed out or failed otherwise", float64(puts.failed.Load()))
	r.report("failed renewals", float64(renewals.refused.Load()+renewals.failed.Load()))
	r.report("MiB of peak memory", float64(memory>>20))
	return err
}

type outcomes struct{ done, refused, failed atomic.Int64 }

// offer starts calls at a fixed rate, and waits for them.
func (o *outcomes) offer(ctx context.Context, rate float64, duration time.Duration, call func(context.Context) error) {
	var wg sync.WaitGroup
	defer wg.Wait()
	for began, sent := time.Now(), 0.0; time.Since(began) < duration && ctx.Err() == nil; measure.Sleep(ctx, time.Millisecond) {
		for due := rate * min(time.Since(began), duration).Seconds(); sent < due; sent++ {
			wg.Go(func() {
				ctx, cancel := context.WithTimeout(ctx, overloadTimeout)
				defer cancel()
				switch err := call(ctx); {
				case err == nil:
					o.done.Add(1)
				case errors.Is(err, backend.ErrNotReady):
					o.refused.Add(1)
				default:
					o.failed.Add(1)
				}
			})
		}
	}
}

// expiry abandons a lock just after many keys with the same TTL were written.
func (r *run) expiry(ctx context.Context) error {
	if err := r.fill(ctx, "short/", lockTTL); err != nil {
		return err
	}
	if _, err := r.hold(ctx, "lock", lockTTL); err != nil {
		return err
	}
	began := time.Now()
	if err := r.awaitCopies(ctx, 0, false, "lock"); err != nil {
		return err
	}
	r.report("s until the lock is free", time.Since(began).Seconds())
	err := r.inBatches(ctx, "short/", func(ctx context.Context, keys ...string) error { return r.awaitCopies(ctx, 0, false, keys[0]) })
	r.report("s until the keys are gone", time.Since(began).Seconds())
	return err
}

// awaitCopies waits until a node's own copy has all of the keys, or none.
func (r *run) awaitCopies(ctx context.Context, node int, want bool, keys ...string) error {
	return process.Wait(ctx, "a member's copy to change", func(ctx context.Context) error {
		for ; len(keys) > 0; keys = keys[1:] {
			if has, err := r.has(ctx, node, keys[0]); err != nil || has != want {
				return cmp.Or(err, fmt.Errorf("%s is unchanged", keys[0]))
			}
		}
		return nil
	})
}

func (r *run) lockedPuts(ctx context.Context) error {
	l, err := r.hold(ctx, "lock", time.Hour)
	if err != nil {
		return err
	}
	return r.load(ctx, "locked put", r.size, func(ctx context.Context, _, _ int) error { return l.put(ctx, anyKey("data/")) })
}

// popular sets two of 1,000 keys with a Zipf distribution, at all members.
func (r *run) popular(ctx context.Context) error {
	return r.load(ctx, "transaction", r.size, func(ctx context.Context, caller, _ int) error {
		zipf := rand.NewZipf(rand.New(rand.NewPCG(rand.Uint64(), 0)), 1.1, 1, 999)
		var keys []string
		for len(keys) < 2 {
			keys = slices.Compact(append(keys, fmt.Sprint("popular/", zipf.Uint64())))
		}
		return r.set(ctx, caller%3, 0, keys...)
	})
}

// large measures background work, listings of folders, and a member that catches up.
func (r *run) large(ctx context.Context) error {
	if err := r.fill(ctx, "data/", 0); err != nil {
		return err
	}
	// Compactions must end, and anti-entropy must compare the new keys, which it begins within 90 s.
	measure.Sleep(ctx, min(40*r.duration, 2*time.Minute))
	err := r.costOf(ctx, "second with four writes", func() (float64, error) {
		res, err := measure.Load{Clients: 1, Duration: 6 * r.duration, Pause: time.Second / 2}.Run(ctx, func(ctx context.Context, _, _ int) error {
			key := anyKey("data/0/")
			return errors.Join(r.set(ctx, 0, 0, key), r.remove(ctx, key))
		})
		return cmp.Or(res, &measure.Result{}).Elapsed.Seconds(), err
	})
	if err != nil {
		return err
	}
	if ring, ok := r.system.(*ring); ok {
		if err := r.folders(ctx, ring); err != nil {
			return err
		}
	}
	return r.catchUp(ctx)
}

func (r *run) folders(ctx context.Context, ring *ring) error {
	q := backend.ListQuery{Prefix: "data/", Separator: "/"}
	err := r.costOf(ctx, "first listing of five folders", func() (float64, error) {
		_, err := ring.nodes[0].List(ctx, q)
		return 1, err
	})
	if err != nil {
		return err
	}
	return r.costOf(ctx, "transaction that lists them", func() (float64, error) { return 1, ring.listAndWrite(ctx, q) })
}

func (r *run) catchUp(ctx context.Context) error {
	if err := r.stopLast(); err != nil {
		return err
	}
	missed := make([]string, min(1000, r.size))
	for i := range missed {
		n := i * r.size / len(missed)
		missed[i] = fmt.Sprintf("data/%d/%08d+", n*5/r.size, n)
		if err := process.Wait(ctx, "a put", func(ctx context.Context) error { return r.set(ctx, 0, 0, missed[i]) }); err != nil {
			return err
		}
	}
	return r.costOf(ctx, fmt.Sprintf("restart after %d missed puts", len(missed)), func() (float64, error) {
		if err := r.start(ctx); err != nil {
			return 0, err
		}
		return 1, r.awaitCopies(ctx, 2, true, missed...)
	})
}

// listing measures the listings of a prefix that has at least the given number of names.
func (r *run) listing(ctx context.Context, prefix string, names int) error {
	return r.load(ctx, "listing", 1, func(ctx context.Context, _, _ int) error {
		n, err := r.count(ctx, prefix)
		if err == nil && n < names {
			err = fmt.Errorf("got %d names instead of %d", n, names)
		}
		return err
	})
}

// held lists keys that each have a session, beside ten new keys a second.
func (r *run) held(ctx context.Context) error {
	_, err := measure.Load{Clients: 32, Count: r.size}.Run(ctx, func(ctx context.Context, _, n int) error {
		_, err := r.hold(ctx, fmt.Sprint("held/", n), time.Hour)
		return err
	})
	if err != nil {
		return err
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() {
		new(outcomes).offer(ctx, 10, r.duration, func(ctx context.Context) error { return r.set(ctx, 1, 0, anyKey("held/new")) })
	})
	return r.listing(ctx, "held/", r.size)
}

// deleted lists a queue of 100 keys after many others were deleted.
func (r *run) deleted(ctx context.Context) error {
	live := make([]string, 100)
	for i := range live {
		live[i] = fmt.Sprint("queue/live", i)
	}
	if err := errors.Join(r.fill(ctx, "queue/", 0), r.inBatches(ctx, "queue/", r.remove), r.set(ctx, 0, 0, live...)); err != nil {
		return err
	}
	return r.listing(ctx, "queue/", len(live))
}

// memberDown measures what many locked puts leave behind while a member is down.
func (r *run) memberDown(ctx context.Context) error {
	l, err := r.hold(ctx, "lock", time.Hour)
	if err := errors.Join(err, r.stopLast()); err != nil {
		return err
	}
	put := func(ctx context.Context, _, _ int) error { return l.put(ctx, anyKey("data/")) }
	if _, err := (measure.Load{Clients: 16, Count: r.size}).Run(ctx, put); err != nil {
		return err
	}
	measure.Sleep(ctx, r.duration)
	err = r.costOf(ctx, "idle second", func() (float64, error) {
		measure.Sleep(ctx, r.duration)
		return r.duration.Seconds(), nil
	})
	if err != nil {
		return err
	}
	return r.load(ctx, "locked put", 1, put)
}
