package peers

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"

	"github.com/chord-plugin/chord-plugin/integration/bench/internal/kv"
)

const (
	// keys is the size of the main key set, and keyGroup is how many of those keys share a prefix. manyKeys
	// is the size of the set that is listed in one request.
	keys, keyGroup, manyKeys = 20_000, 1_000, 100_000
	// keySize and valueSize are in bytes.
	keySize, valueSize = 64, 256
	// fillClients is the number of clients that write the key sets.
	fillClients = 64
	// largeClients is the number of clients for large values. Each has its own key.
	largeClients = 8
)

// workload is an operation that closed-loop clients repeat concurrently.
type workload struct {
	name, title string
	clients     int
	// count is the total number of operations. If it is 0, the workload runs for one slice.
	count int
	// unscaled exempts count from the -scale flag.
	unscaled bool
	// needs names a workload that must have run once before.
	needs string
	// locks marks a workload that checks a lock. A system without locks skips it.
	locks bool
	// helper marks a workload that uses a helper of a Go client. A system that is reached over HTTP skips it.
	helper bool
	// beside names a workload that runs at the same time, and after one that checks the result.
	beside, after string
	// mode is zero for an ordinary measurement.
	mode mode
	do   func(ctx context.Context, c *client) error
}

type mode int

const (
	// setupOnly prepares data for other workloads and is not reported.
	setupOnly mode = 1 + iota
	// killMember kills a member halfway through.
	killMember
	// idle measures a system without load.
	idle
)

// stage is a group of workloads that run on the same set of members.
type stage struct {
	members int
	// once limits the stage to the first round.
	once      bool
	workloads []workload
}

var fill = workload{name: "keys", clients: fillClients, count: keys, mode: setupOnly, do: putNew("keys")}

var lockSetup = workload{name: "lock", clients: 1, count: 1, unscaled: true, mode: setupOnly, do: acquireLock}

// selfCheck runs on every system before anything is measured.
var selfCheck = workload{name: "check", clients: 1, count: 1, unscaled: true, mode: setupOnly, do: check}

// stages returns all workloads, in the order in which they run.
func stages() []stage {
	return []stage{
		{members: 3, workloads: []workload{
			fill,
			{name: "put-1", title: "put, 1 client", clients: 1, needs: "keys", do: put},
			{name: "put-64", title: "put, 64 clients", clients: 64, needs: "keys", do: put},
			lockSetup,
			{name: "locked-64", title: "put that checks a lock, 64 clients", clients: 64, needs: "keys", locks: true, do: putLocked},
			{name: "get-1", title: "get, 1 client", clients: 1, needs: "keys", do: get},
			{name: "get-64", title: "get, 64 clients", clients: 64, needs: "keys", do: get},
			{name: "names-1", title: "list 1,000 keys, 1 client", clients: 1, needs: "keys", do: listGroup},
			{name: "names-64", title: "list 1,000 keys, 64 clients", clients: 64, needs: "keys", do: listGroup},
			{name: "rest", title: "idle, 20,000 keys", needs: "keys", mode: idle},
			{name: "counter", title: "increment one counter by compare-and-set, 16 clients", clients: 16, do: increment},
			{name: "txn-2", title: "transaction that writes 2 keys, 16 clients", clients: 16, needs: "keys", do: txn(2)},
			{name: "txn-2-64", title: "transaction that writes 2 keys, 64 clients", clients: 64, needs: "keys", do: txn(2)},
			{name: "popular", title: "transaction on popular keys, 50 clients", clients: 50, do: popular},
			{name: "audit", clients: 1, count: 1, unscaled: true, mode: setupOnly, do: audit},
			{name: "transfer", title: "transfer among ten accounts, 50 clients", clients: 50, helper: true, after: "audit", do: transfer},
			{name: "txn-16", title: "transaction that writes 16 keys, 16 clients", clients: 16, needs: "keys", do: txn(16)},
			{name: "keys-64k", clients: largeClients, count: largeClients, unscaled: true, mode: setupOnly, do: putNewLarge(64 << 10)},
			{name: "put-64k", title: "put of 64 KiB, 8 clients", clients: largeClients, needs: "keys-64k", do: putLarge(64 << 10)},
			{name: "get-64k", title: "get of 64 KiB, 8 clients", clients: largeClients, needs: "keys-64k", do: getLarge(64 << 10)},
			{name: "keys-1m", clients: largeClients, count: largeClients, unscaled: true, mode: setupOnly, do: putNewLarge(1 << 20)},
			{name: "put-1m", title: "put of 1 MiB, 8 clients", clients: largeClients, needs: "keys-1m", do: putLarge(1 << 20)},
			{name: "get-1m", title: "get of 1 MiB, 8 clients", clients: largeClients, needs: "keys-1m", do: getLarge(1 << 20)},
			{name: "kill", title: "put while a member is killed, 16 clients", clients: 16, needs: "keys", mode: killMember, do: put},
		}},
		{members: 5, workloads: []workload{
			fill,
			{name: "put-64-of-5", title: "put, 64 clients, five members", clients: 64, needs: "keys", do: put},
			{name: "get-64-of-5", title: "get, 64 clients, five members", clients: 64, needs: "keys", do: get},
		}},
		{members: 3, once: true, workloads: []workload{
			{name: "new", title: "put of 100,000 new keys, 64 clients", clients: fillClients, count: manyKeys, do: putNew("many")},
			{name: "names-many", title: "list 100,000 keys, 1 client", clients: 1, needs: "new", do: listMany},
			{name: "lister", clients: 1, mode: setupOnly, do: listGrowing},
			{name: "create", title: "put of new keys while 100,000 are listed, 16 clients", clients: 16, needs: "new", beside: "lister", do: create},
		}},
	}
}

// skips reports whether a kind of system cannot run the workload.
func (w workload) skips(k kind) bool { return w.helper && strings.HasSuffix(k.name, "-http") }

// findWorkload looks up a workload by name.
func findWorkload(name string) (workload, bool) {
	if name == selfCheck.name {
		return selfCheck, true
	}
	for _, s := range stages() {
		for _, w := range s.workloads {
			if w.name == name {
				return w, true
			}
		}
	}
	return workload{}, false
}

// client holds the state of one closed-loop client.
type client struct {
	store kv.Store
	id    int
	rng   *rand.Rand
	// n numbers the current operation. It is unique among all clients if the workload has a count, and per
	// client otherwise.
	n int
	// scale multiplies the sizes of the key sets.
	scale float64
	// lock is set by the first putLocked.
	lock kv.Lock
}

// scaled returns n*scale, but at least 1.
func scaled(n int, scale float64) int { return max(1, int(float64(n)*scale)) }

func keyOf(set string, n int) string {
	return fmt.Sprintf("%s/%03d/%0*d", set, n/keyGroup, keySize-len(set)-len("/000/"), n)
}

// noise is the source of all values. Like encrypted data, it does not compress.
var noise = func() []byte {
	b := make([]byte, 4<<20)
	rand.NewChaCha8([32]byte{}).Read(b) // never fails
	return b
}()

func (c *client) value(size int) []byte { return noise[c.rng.IntN(len(noise)-size):][:size:size] }

// randomKey returns a key of the main key set.
func (c *client) randomKey() string { return keyOf("keys", c.rng.IntN(scaled(keys, c.scale))) }

func putNew(set string) func(ctx context.Context, c *client) error {
	return func(ctx context.Context, c *client) error {
		return c.store.Put(ctx, keyOf(set, c.n), c.value(valueSize))
	}
}

func put(ctx context.Context, c *client) error {
	return c.store.Put(ctx, c.randomKey(), c.value(valueSize))
}

func get(ctx context.Context, c *client) error { return c.read(ctx, c.randomKey(), valueSize) }

func (c *client) read(ctx context.Context, key string, size int) error {
	e, err := c.store.Get(ctx, key)
	if err == nil && len(e.Value) != size {
		err = fmt.Errorf("%w: key %q has %d bytes, want %d", errWrongResult, key, len(e.Value), size)
	}
	return err
}

func listGroup(ctx context.Context, c *client) error {
	all := scaled(keys, c.scale)
	group := c.rng.IntN((all + keyGroup - 1) / keyGroup)
	return c.list(ctx, fmt.Sprintf("keys/%03d/", group), min(keyGroup, all-group*keyGroup))
}

func listMany(ctx context.Context, c *client) error {
	return c.list(ctx, "many/", scaled(manyKeys, c.scale))
}

// create adds a key somewhere among the many.
func create(ctx context.Context, c *client) error {
	key := fmt.Sprint(keyOf("many", c.rng.IntN(scaled(manyKeys, c.scale))), c.rng.Uint32())
	return c.store.Put(ctx, key, c.value(valueSize))
}

// listGrowing lists the many keys while create adds to them.
func listGrowing(ctx context.Context, c *client) error {
	n, err := c.store.Names(ctx, "many/")
	if least := scaled(manyKeys, c.scale); err == nil && n < least {
		err = fmt.Errorf("%w: listed %d keys, want at least %d", errWrongResult, n, least)
	}
	return err
}

func (c *client) list(ctx context.Context, prefix string, want int) error {
	n, err := c.store.Names(ctx, prefix)
	if err == nil && n != want {
		err = fmt.Errorf("%w: listed %d keys under %q, want %d", errWrongResult, n, prefix, want)
	}
	return err
}

const counter = "counter"

// increment adds one to the counter, retrying on conflicts.
func increment(ctx context.Context, c *client) error {
	var now *kv.Entry
	for {
		if now == nil {
			e, err := c.store.Get(ctx, counter)
			if err != nil {
				return err
			}
			now = &e
		}
		count := 0
		if now.Index != 0 {
			var err error
			if count, err = strconv.Atoi(string(now.Value)); err != nil {
				return err
			}
		}
		held, there, err := c.store.Swap(ctx, counter, strconv.AppendInt(nil, int64(count)+1, 10), now.Index)
		if err != nil || held {
			return err
		}
		now = there
	}
}

// txn returns an operation that atomically writes size distinct keys.
func txn(size int) func(ctx context.Context, c *client) error {
	return func(ctx context.Context, c *client) error {
		all := scaled(keys, c.scale)
		if all < size {
			return errors.New("too few keys for a transaction")
		}
		first := c.rng.IntN(all)
		var some []string
		for i := range size {
			some = append(some, keyOf("keys", (first+i*(all/size))%all))
		}
		return c.store.Txn(ctx, some, c.value(valueSize))
	}
}

func largeKey(size, n int) string { return fmt.Sprintf("large/%d/%d", size, n) }

func putNewLarge(size int) func(ctx context.Context, c *client) error {
	return func(ctx context.Context, c *client) error {
		return c.store.Put(ctx, largeKey(size, c.n), c.value(size))
	}
}

func putLarge(size int) func(ctx context.Context, c *client) error {
	return func(ctx context.Context, c *client) error {
		return c.store.Put(ctx, largeKey(size, c.id), c.value(size))
	}
}

func getLarge(size int) func(ctx context.Context, c *client) error {
	return func(ctx context.Context, c *client) error { return c.read(ctx, largeKey(size, c.id), size) }
}
