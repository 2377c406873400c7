package backend_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"strconv"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/memory"
)

// These examples use the in-memory store. The result of plugin.Open or httpapi.NewClient is a backend.Store too.

// This program writes, reads, lists and deletes keys.
func Example() {
	ctx := context.Background()
	var store backend.Store = memory.New(backend.DefaultLimits())
	defer store.Close()

	for _, name := range []string{"ada", "bob"} {
		if _, err := store.Put(ctx, "logins/"+name, []byte("token"), backend.PutOptions{ExpiresAfter: time.Hour}); err != nil {
			log.Fatal(err)
		}
	}
	if err := store.Delete(ctx, "logins/bob", backend.DeleteOptions{}); err != nil {
		log.Fatal(err)
	}
	e, err := store.Get(ctx, "logins/bob", backend.GetOptions{})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("bob is logged in:", e != nil)
	for e, err := range backend.Items(ctx, store, "logins/") {
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println(e.Key, "is", string(e.Value))
	}
	// Output:
	// bob is logged in: false
	// logins/ada is token
}

// This transaction moves a value to another key. If another writer comes first, the function runs again.
func ExampleTransact() {
	ctx := context.Background()
	store := memory.New(backend.DefaultLimits())
	defer store.Close()
	if _, err := store.Put(ctx, "cart/42", []byte("tea"), backend.PutOptions{}); err != nil {
		log.Fatal(err)
	}
	for range 2 {
		err := backend.Transact(ctx, store, backend.TxOptions{}, func(tx backend.Tx) error {
			cart, err := tx.Get(ctx, "cart/42")
			if err != nil {
				return err
			}
			if cart == nil {
				return errors.New("the cart is empty")
			}
			if err := tx.Put(ctx, "orders/42", cart.Value, backend.PutOptions{}); err != nil {
				return err
			}
			return tx.Delete(ctx, "cart/42", backend.DeleteOptions{})
		})
		fmt.Println("error:", err)
	}
	// Output:
	// error: <nil>
	// error: the cart is empty
}

// Any number of workers can run this loop, and each job goes to one of them.
func ExamplePopUnder() {
	ctx := context.Background()
	store := memory.New(backend.DefaultLimits())
	defer store.Close()
	if err := backend.Update(ctx, store, map[string][]byte{"jobs/1": []byte("wash"), "jobs/2": []byte("dry")}); err != nil {
		log.Fatal(err)
	}
	for {
		job, err := backend.PopUnder(ctx, store, "jobs/")
		if job == nil {
			fmt.Println("error:", err)
			return
		}
		fmt.Println(string(job.Value))
	}
	// Output:
	// wash
	// dry
	// error: <nil>
}

// This transaction renames a key, unless somebody has changed it or taken the new name.
func ExampleTransactional() {
	ctx := context.Background()
	store := memory.New(backend.DefaultLimits())
	defer store.Close()
	index, err := store.Put(ctx, "draft", []byte("hello"), backend.PutOptions{})
	if err != nil {
		log.Fatal(err)
	}

	rename := []backend.TxnOp{
		{Verb: backend.VerbDeleteCAS, Key: "draft", Index: index},
		{Verb: backend.VerbCAS, Key: "final", Value: []byte("hello")}, // The index 0 requires a new key.
	}
	if _, err := store.Txn(ctx, rename); err != nil {
		log.Fatal(err)
	}
	fmt.Println("renamed")

	// If a condition fails, the transaction changes nothing.
	_, err = store.Txn(ctx, rename)
	fmt.Println("conflict:", backend.CodeOf(err) == backend.Conflict)
	// Output:
	// renamed
	// conflict: true
}

// Modify is safe however many copies of a program call it at once.
func ExampleModify() {
	ctx := context.Background()
	store := memory.New(backend.DefaultLimits())
	defer store.Close()
	for range 2 {
		value, err := backend.Modify(ctx, store, "visits", backend.PutOptions{}, func(old *backend.Entry) ([]byte, error) {
			if old == nil {
				return []byte("1"), nil
			}
			n, err := strconv.Atoi(string(old.Value))
			return []byte(strconv.Itoa(n + 1)), err
		})
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println(string(value))
	}
	// Output:
	// 1
	// 2
}

// The first batch has all entries, and each later one the changes.
func ExampleFollow() {
	ctx := context.Background()
	store := memory.New(backend.DefaultLimits())
	defer store.Close()
	if err := backend.Update(ctx, store, map[string][]byte{"config/color": []byte("blue")}); err != nil {
		log.Fatal(err)
	}
	for changes, err := range backend.Follow(ctx, store, "config/") {
		if err != nil {
			log.Fatal(err)
		}
		for key, e := range changes {
			if e == nil {
				fmt.Println(key, "is deleted")
				return
			}
			fmt.Println(key, "is", string(e.Value))
		}
		if err := store.Delete(ctx, "config/color", backend.DeleteOptions{}); err != nil {
			log.Fatal(err)
		}
	}
	// Output:
	// config/color is blue
	// config/color is deleted
}

// This leader does one task, and resigns. One that should keep leading works until its context ends.
func ExampleLead() {
	ctx := context.Background()
	store := memory.New(backend.DefaultLimits())
	defer store.Close()
	err := backend.Lead(ctx, store, backend.LockOptions{Key: "leader"}, func(ctx context.Context, fence backend.Fence) error {
		fmt.Println("leading")
		_, err := store.Put(ctx, "state", []byte("migrated"), backend.PutOptions{Fence: fence})
		return err
	})
	fmt.Println("error:", err)
	// Output:
	// leading
	// error: <nil>
}

// A worker takes a job unless another has it. It stores the result only if it still holds the lock, which needs no fence.
func ExampleTryLocker() {
	ctx := context.Background()
	store := memory.New(backend.DefaultLimits())
	defer store.Close()
	lock, err := store.TryLock(ctx, backend.LockOptions{Key: "locks/42"})
	if err != nil {
		log.Fatal(err)
	}
	defer lock.Unlock(ctx)
	_, err = store.TryLock(ctx, backend.LockOptions{Key: "locks/42"})
	fmt.Println("busy for another worker:", errors.Is(err, backend.ErrConflict))

	result := []byte("done")
	_, err = store.Txn(ctx, []backend.TxnOp{
		{Verb: backend.VerbCheckSession, Key: lock.Key(), Session: lock.Session()},
		{Verb: backend.VerbSet, Key: "results/42", Value: result},
	})
	fmt.Println("error:", err)
	// Output:
	// busy for another worker: true
	// error: <nil>
}

// A fence stops the writes of a process that has lost its lock and does not know it yet. Lead takes these steps for you.
func ExampleFencer() {
	ctx := context.Background()
	store := memory.New(backend.DefaultLimits())
	defer store.Close()
	lead := func(name string) (backend.Lock, backend.PutOptions) {
		// A successor need not wait for what the fence prevents anyway.
		fenced := backend.SessionOptions{Fenced: true, TTL: backend.MinFencedTTL, LockDelay: backend.NoLockDelay}
		lock, err := store.Lock(ctx, backend.LockOptions{Key: "leader", Value: []byte(name), Own: fenced})
		if err != nil {
			log.Fatal(err)
		}
		// Raise the fence before the first read, and pass it with every write.
		fence := backend.FenceOf(lock)
		if err := store.Fence(ctx, fence); err != nil {
			log.Fatal(err)
		}
		return lock, backend.PutOptions{Fence: fence}
	}

	first, asFirst := lead("first")
	if err := first.Unlock(ctx); err != nil { // A long pause would end the lock as well.
		log.Fatal(err)
	}
	_, asSecond := lead("second")

	_, err := store.Put(ctx, "state", []byte("late"), asFirst)
	fmt.Println("the first is fenced:", backend.CodeOf(err) == backend.Fenced)
	_, err = store.Put(ctx, "state", []byte("current"), asSecond)
	fmt.Println("the second succeeds:", err == nil)
	// Output:
	// the first is fenced: true
	// the second succeeds: true
}

// To follow a prefix, take a cursor before you read its keys, and then read each key that the feed reports. Follow takes
// these steps for you.
func ExampleChangeFeed() {
	ctx := context.Background()
	store := memory.New(backend.DefaultLimits())
	defer store.Close()
	query := backend.ChangesQuery{Prefix: "config/", Entries: true}
	result, err := store.Changes(ctx, query)
	if err != nil {
		log.Fatal(err)
	}

	err = backend.Update(ctx, store, map[string][]byte{"config/color": []byte("blue"), "other": []byte("ignored")})
	if err != nil {
		log.Fatal(err)
	}

	// A real follower keeps calling, with a Wait, and starts over after the error TooOld.
	for more := true; more; more = result.More {
		query.Cursor = result.Cursor
		if result, err = store.Changes(ctx, query); err != nil {
			log.Fatal(err)
		}
		for _, key := range result.Keys {
			entry, known := result.Entries[key]
			if !known {
				if entry, err = store.Get(ctx, key, backend.GetOptions{}); err != nil {
					log.Fatal(err)
				}
			}
			if entry == nil {
				fmt.Println(key, "is deleted")
			} else {
				fmt.Println(key, "is", string(entry.Value))
			}
		}
	}
	// Output:
	// config/color is blue
}
