package backend_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log"
	"math/rand/v2"
	"strconv"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/memory"
)

// docs/hosts/go.md quotes these functions.

func add(ctx context.Context, store backend.Store, key string, delta int) (sum int, err error) {
	_, err = backend.Modify(ctx, store, key, backend.PutOptions{}, func(old *backend.Entry) (_ []byte, err error) {
		sum = 0
		if old != nil {
			sum, err = strconv.Atoi(string(old.Value))
		}
		sum += delta
		return []byte(strconv.Itoa(sum)), err
	})
	return sum, err
}

func Example_counter() {
	ctx, store := context.Background(), memory.New(backend.DefaultLimits())
	defer store.Close()
	fmt.Println(add(ctx, store, "visits", 1))
	fmt.Println(add(ctx, store, "visits", 2))
	// Output:
	// 1 <nil>
	// 3 <nil>
}

var errTooMany = errors.New("too many requests")

func admit(ctx context.Context, store backend.Store, user string, perMinute int) error {
	key := fmt.Sprint("rates/", user, "/", time.Now().Unix()/60)
	_, err := backend.Modify(ctx, store, key, backend.PutOptions{ExpiresAfter: 2 * time.Minute}, func(old *backend.Entry) ([]byte, error) {
		used := 0
		if old != nil {
			used, _ = strconv.Atoi(string(old.Value))
		}
		if used >= perMinute {
			return nil, errTooMany
		}
		return []byte(strconv.Itoa(used + 1)), nil
	})
	return err
}

func Example_rateLimit() {
	ctx, store := context.Background(), memory.New(backend.DefaultLimits())
	defer store.Close()
	fmt.Println(admit(ctx, store, "customer", 100))
	fmt.Println(admit(ctx, store, "blocked", 0))
	// Output:
	// <nil>
	// too many requests
}

var temporary = backend.SessionOptions{Behavior: backend.BehaviorDelete, LockDelay: backend.NoLockDelay}

func withLock(ctx context.Context, store backend.Store, name string, do func(backend.Fence) error) error {
	lock, err := store.Lock(ctx, backend.LockOptions{Key: "locks/" + name, Own: temporary})
	if err != nil {
		return err
	}
	defer lock.Unlock(ctx)
	return do(backend.FenceOf(lock))
}

func Example_lockForEachRequest() {
	ctx, store := context.Background(), memory.New(backend.DefaultLimits())
	defer store.Close()
	err := withLock(ctx, store, "orders/42", func(fence backend.Fence) error {
		_, err := store.Put(ctx, "orders/42", []byte("paid"), backend.PutOptions{Fence: fence})
		return err
	})
	if err != nil {
		log.Fatal(err)
	}
	for key, err := range backend.Keys(ctx, store, "") {
		fmt.Println(key, err)
	}
	// Output: orders/42 <nil>
}

var errNoJob = errors.New("the queue is empty")

func runJob(ctx context.Context, store backend.Store, do func(job []byte) (result []byte)) error {
	page, err := store.List(ctx, backend.ListQuery{Prefix: "jobs/", Limit: 100})
	if err != nil || len(page.Items) == 0 {
		return cmp.Or(err, errNoJob)
	}
	key := page.Items[rand.N(len(page.Items))].Name
	lock, err := store.TryLock(ctx, backend.LockOptions{Key: "locks/" + key, Own: temporary})
	if err != nil {
		return err
	}
	defer lock.Unlock(ctx)
	job, err := store.Get(ctx, key, backend.GetOptions{})
	if job != nil {
		_, err = store.Txn(ctx, []backend.TxnOp{
			{Verb: backend.VerbDeleteCAS, Key: key, Index: job.ModifyIndex, Fence: backend.FenceOf(lock)},
			{Verb: backend.VerbSet, Key: "results/" + key, Value: do(job.Value)},
		})
	}
	return err
}

func Example_jobQueue() {
	ctx, store := context.Background(), memory.New(backend.DefaultLimits())
	defer store.Close()
	if _, err := store.Put(ctx, "jobs/1", []byte("world"), backend.PutOptions{}); err != nil {
		log.Fatal(err)
	}
	greet := func(name []byte) []byte { return append([]byte("hello, "), name...) }
	fmt.Println(runJob(ctx, store, greet))
	fmt.Println(runJob(ctx, store, greet))
	for e, err := range backend.Items(ctx, store, "") {
		fmt.Printf("%s: %s %v\n", e.Key, e.Value, err)
	}
	// Output:
	// <nil>
	// the queue is empty
	// results/jobs/1: hello, world <nil>
}
