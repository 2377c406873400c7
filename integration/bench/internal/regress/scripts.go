package regress

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/httpapi"
	"github.com/chord-plugin/chord-plugin/internal/testutil/measure"
)

// A script is what one client does in one round. The verdict compares calls of the same name.
type script struct {
	name  string
	needs requirement
	run   func(c *caller)
}

// requirement is a set of conditions under which a script can run.
type requirement uint8

const (
	needsHTTP requirement = 1 << iota
	// needsRecommended is for ACLs, and for values above the default http_max_value_size.
	needsRecommended
)

func (r requirement) metBy(protocol, configuration string) bool {
	if r&needsHTTP != 0 && protocol == overPlugin {
		return false
	}
	return r&needsRecommended == 0 || configuration == recommended
}

// A size is a size of values. Every ring has some keys of each size, under a prefix of that name.
type size struct {
	name        string
	bytes, keys int
}

var (
	small  = size{"small", 64, 24}
	medium = size{"medium", 32 << 10, 8}
	large  = size{"large", 384 << 10, 20}
	huge   = size{"huge", 4 << 20, 1}
)

// randomBytes is the source of all values, so that they do not compress.
var randomBytes = func() []byte {
	b := make([]byte, huge.bytes)
	rand.Read(b) // never fails
	return b
}()

func (s size) value() []byte    { return randomBytes[:s.bytes] }
func (s size) prefix() string   { return s.name + "/" }
func (s size) key(i int) string { return fmt.Sprint(s.prefixFor(len(repetitions)), i%s.keys) }

// prefixFor returns a folder with all keys of the size, and a different one for each repetition of a trial. A member
// caches a listing along with the members that happened to answer in time, and asks the same ones again. Repetitions
// of one query would therefore confirm that chance.
func (s size) prefixFor(repetition int) string { return s.prefix() + strings.Repeat("k/", repetition) }

// seed writes the keys of all sizes.
func seed(ctx context.Context, to store) error {
	for _, s := range []size{small, medium, large, huge} {
		for i := range s.keys {
			if _, err := to.Put(ctx, s.key(i), s.value(), backend.PutOptions{}); err != nil {
				return err
			}
		}
	}
	return nil
}

func (c *caller) put(name string, value []byte, opts backend.PutOptions) (index uint64) {
	c.call(name, func(ctx context.Context) (err error) {
		index, err = c.store.Put(ctx, c.key, value, opts)
		return err
	})
	return index
}

func (c *caller) get(name string, s size, opts backend.GetOptions) {
	c.call(name, func(ctx context.Context) error {
		e, err := c.store.Get(ctx, s.key(c.number), opts)
		if err == nil && (e == nil || len(e.Value) != s.bytes) {
			err = fmt.Errorf("key %q does not hold the value that was written", s.key(c.number))
		}
		return err
	})
}

func (c *caller) list(name string, s size, values bool) {
	c.call(name, func(ctx context.Context) error {
		page, err := c.store.List(ctx, backend.ListQuery{Prefix: s.prefixFor(c.repetition), Values: values})
		if err == nil && len(page.Items) != s.keys && !page.More {
			err = fmt.Errorf("listed %d keys under %q, want %d", len(page.Items), s.prefixFor(c.repetition), s.keys)
		}
		return err
	})
}

func (c *caller) txn(name string, ops ...backend.TxnOp) {
	c.call(name, func(ctx context.Context) error {
		_, err := c.store.Txn(ctx, ops)
		return err
	})
}

func get(s size) func(*caller) {
	return func(c *caller) { c.get("get of a "+s.name+" value", s, backend.GetOptions{}) }
}

func put(s size) func(*caller) {
	return func(c *caller) { c.put("put of a "+s.name+" value", s.value(), backend.PutOptions{}) }
}

// upload sends a value over a slow connection of its own. The put is conditional and the key exists, so the members
// need not store the value.
func upload(s size) func(*caller) {
	return func(c *caller) {
		transport := c.transport.Clone()
		defer transport.CloseIdleConnections()
		c.call("slow upload of a "+s.name+" value", func(ctx context.Context) error {
			first, second := s.value()[:s.bytes/2], s.value()[s.bytes/2:]
			body := io.MultiReader(bytes.NewReader(first), hiccup{ctx}, bytes.NewReader(second))
			url := c.url + "/v1/kv/" + small.key(c.number) + "?cas=0"
			req, err := http.NewRequestWithContext(ctx, http.MethodPut, url, body)
			if err != nil {
				return err
			}
			req.ContentLength = int64(s.bytes)
			return c.send(transport, req)
		})
	}
}

// hiccup is an empty reader that takes a second, so that uploads overlap on any machine.
type hiccup struct{ ctx context.Context }

func (h hiccup) Read([]byte) (int, error) {
	measure.Sleep(h.ctx, time.Second)
	return 0, io.EOF
}

func listValues(s size) func(*caller) {
	return func(c *caller) { c.list("listing of "+s.name+" values", s, true) }
}

func listNames(c *caller) { c.list("listing of names", small, false) }

func getOthers(c *caller) {
	c.get("stale get", small, backend.GetOptions{Stale: true})
	c.call("get of a missing key", func(ctx context.Context) error {
		_, err := c.store.Get(ctx, c.key, backend.GetOptions{})
		return err
	})
}

func swapAndDelete(c *caller) {
	index := c.put("put if absent", small.value(), backend.PutOptions{If: backend.IfAbsent()})
	c.put("compare-and-swap", small.value(), backend.PutOptions{If: backend.IfIndex(index)})
	c.call("delete", func(ctx context.Context) error { return c.store.Delete(ctx, c.key, backend.DeleteOptions{}) })
}

func expireAndPop(c *caller) {
	c.put("put that expires", small.value(), backend.PutOptions{ExpiresAfter: time.Hour})
	c.call("pop", func(ctx context.Context) error {
		_, err := c.store.Pop(ctx, c.key)
		return err
	})
}

func readInTxn(c *caller) {
	var ops []backend.TxnOp
	for i := range small.keys {
		ops = append(ops, backend.TxnOp{Verb: backend.VerbGet, Key: small.key(i)})
	}
	c.txn("transaction of gets", ops...)
}

func writeInTxn(keys int, s size) func(*caller) {
	return func(c *caller) {
		var ops []backend.TxnOp
		for i := range keys {
			ops = append(ops, backend.TxnOp{Verb: backend.VerbSet, Key: fmt.Sprint(c.key, "/", i), Value: s.value()})
		}
		c.txn(fmt.Sprintf("transaction of %d %s values", keys, s.name), ops...)
	}
}

func useTree(c *caller) {
	writeInTxn(2, small)(c)
	c.txn("get of a tree", backend.TxnOp{Verb: backend.VerbGetTree, Key: c.key + "/"})
	c.txn("deletion of a tree", backend.TxnOp{Verb: backend.VerbDeleteTree, Key: c.key + "/"})
}

func interact(c *caller) {
	var tx backend.Tx
	c.call("begin", func(context.Context) (err error) {
		tx, err = c.store.Begin(c.ctx, backend.TxOptions{})
		return err
	})
	c.call("get in a transaction", func(ctx context.Context) error {
		_, err := tx.Get(ctx, c.key)
		return err
	})
	c.call("listing in a transaction", func(ctx context.Context) error {
		_, err := tx.List(ctx, backend.ListQuery{Prefix: c.key + "/"})
		return err
	})
	c.call("put in a transaction", func(ctx context.Context) error {
		return tx.Put(ctx, c.key, small.value(), backend.PutOptions{})
	})
	c.call("commit", func(ctx context.Context) error { return tx.Commit(ctx) })
}

// holdSession writes as stock Vault does, with a check of its lock.
func holdSession(c *caller) {
	s := &backend.Session{}
	c.call("creation of a session", func(ctx context.Context) error {
		created, err := c.store.CreateSession(ctx, backend.SessionOptions{TTL: time.Hour})
		if err == nil {
			s = created
		}
		return err
	})
	c.txn("acquisition of a key", backend.TxnOp{Verb: backend.VerbLock, Key: c.key, Session: s.ID})
	c.txn("put that checks a lock",
		backend.TxnOp{Verb: backend.VerbCheckSession, Key: c.key, Session: s.ID},
		backend.TxnOp{Verb: backend.VerbSet, Key: c.key + "/data", Value: small.value()})
	c.call("renewal of a session", func(ctx context.Context) error {
		_, err := c.store.RenewSession(ctx, s.ID)
		return err
	})
	c.call("end of a session", func(ctx context.Context) error { return c.store.DestroySession(ctx, s.ID) })
}

// holdFence writes as the adapters do. A ring allows few fences, so each client keeps to one lock.
func holdFence(c *caller) {
	var lock backend.Lock
	c.call("lock", func(ctx context.Context) (err error) {
		opts := backend.LockOptions{Key: fmt.Sprint("lock/", c.number), Own: backend.SessionOptions{TTL: time.Hour}}
		lock, err = c.store.Lock(ctx, opts)
		return err
	})
	if c.failed {
		return
	}
	fence := backend.FenceOf(lock)
	c.call("fence", func(ctx context.Context) error { return c.store.Fence(ctx, fence) })
	c.put("fenced put", small.value(), backend.PutOptions{Fence: fence})
	c.failed = false // The next round needs the lock.
	c.call("unlock", lock.Unlock)
}

// whileChanging calls wait while the caller's key is overwritten.
func (c *caller) whileChanging(wait func(c *caller)) {
	waiter := *c
	ctx, cancel := context.WithCancel(c.ctx)
	defer cancel()
	waiter.ctx = ctx
	done := make(chan struct{})
	go func() {
		defer close(done)
		wait(&waiter)
	}()
	c.put("put of a watched key", nil, backend.PutOptions{})
	if c.failed {
		cancel()
	}
	<-done
}

func watch(c *caller) {
	index := c.put("put of a small value", small.value(), backend.PutOptions{})
	c.whileChanging(func(c *caller) {
		c.call("watch", func(ctx context.Context) error {
			_, err := c.store.Watch(ctx, backend.WatchQuery{Key: c.key, After: index})
			return err
		})
	})
}

func followChanges(c *caller) {
	q := backend.ChangesQuery{Prefix: c.key}
	read := func(ctx context.Context) error {
		changes, err := c.store.Changes(ctx, q)
		if err == nil {
			q.Cursor, q.Wait = changes.Cursor, time.Minute
		}
		return err
	}
	c.call("start of the change feed", read)
	c.whileChanging(func(c *caller) { c.call("read of the change feed", read) })
}

func showStatus(c *caller) {
	c.call("status", func(ctx context.Context) error {
		_, err := c.store.Status(ctx)
		return err
	})
}

func useConsulKV(c *caller) {
	type operation struct{ Verb, Key string }
	body, _ := json.Marshal([]struct{ KV operation }{ // strings always encode
		{operation{"get", small.key(c.number)}}, {operation{"set", c.key}},
	})
	c.request("Consul's transaction", http.MethodPut, "/v1/txn", body)
	listAsConsul(c)
}

func listAsConsul(c *caller) {
	c.request("Consul's listing of keys", http.MethodGet, "/v1/kv/"+small.prefixFor(c.repetition)+"?keys", nil)
	c.request("Consul's listing of values", http.MethodGet, "/v1/kv/"+medium.prefixFor(c.repetition)+"?recurse", nil)
}

func blockOnPrefix(c *caller) {
	index := c.put("put of a small value", small.value(), backend.PutOptions{})
	c.whileChanging(func(c *caller) {
		c.request("blocking query", http.MethodGet, fmt.Sprintf("/v1/kv/%s?recurse&index=%d", c.key, index), nil)
	})
}

func registerService(c *caller) {
	name := fmt.Sprint("service-", c.number)
	service := fmt.Appendf(nil, `{"Name": %q, "Check": {"TTL": "1h"}}`, name)
	c.request("registration of a service", http.MethodPut, "/v1/agent/service/register", service)
	c.request("update of a check", http.MethodPut, "/v1/agent/check/pass/service:"+name, nil)
	c.request("health of a service", http.MethodGet, "/v1/health/service/"+name, nil)
	c.request("deregistration of a service", http.MethodPut, "/v1/agent/service/deregister/"+name, nil)
}

func issueToken(c *caller) {
	var token *httpapi.Token
	c.call("creation of a token", func(ctx context.Context) (err error) {
		token, err = c.agent.CreateToken(ctx, httpapi.TokenRequest{Policies: []string{"global-management"}})
		return err
	})
	c.call("deletion of a token", func(ctx context.Context) error { return c.agent.DeleteToken(ctx, token.AccessorID) })
}

// export returns a script that exports the keys of a size, and pauses before it reads them, as a pipe to a
// busy program does.
func export(s size, pause time.Duration) func(*caller) {
	return func(c *caller) {
		c.call("export of "+s.name+" values", func(ctx context.Context) error {
			stream, err := c.agent.Snapshot(ctx, httpapi.SnapshotQuery{Part: true, Prefix: s.prefix()})
			if err != nil {
				return err
			}
			measure.Sleep(ctx, pause)
			_, err = io.Copy(io.Discard, stream)
			return errors.Join(err, stream.Close())
		})
	}
}
