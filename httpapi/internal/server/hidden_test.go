package server

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/memory"
	"github.com/chord-plugin/chord-plugin/chord"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/apitest"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/wire"
)

// A generator draws keys, rules and requests from a small alphabet, so that they often overlap.
type generator struct{ *rand.Rand }

func (d generator) pick(choices ...string) string { return choices[d.IntN(len(choices))] }

func (d generator) name(shortest, longest int) string {
	name := ""
	for n := shortest + d.IntN(longest-shortest+1); n > 0; n-- {
		if name != "" && d.IntN(4) == 0 {
			name += "/"
		} else {
			name += d.pick("a", "b", "é")
		}
	}
	return name
}

// rules returns a policy, and a model of it that says whether a key is readable.
func (d generator) rules() (text string, readable func(key string) bool) {
	exact, prefix := map[string]string{}, map[string]string{}
	for range 1 + d.IntN(5) {
		kind, rules, name := "key_prefix", prefix, d.name(0, 3)
		if d.IntN(3) == 0 {
			kind, rules, name = "key", exact, d.name(1, 3)
		}
		if rules[name] == "" {
			rules[name] = d.pick("read", "write", "deny")
			text += fmt.Sprintf("%s %q { policy = %q }\n", kind, name, rules[name])
		}
	}
	return text, func(key string) bool {
		level := exact[key]
		for n := len(key); n >= 0 && level == ""; n-- {
			level = prefix[key[:n]]
		}
		return level != "" && level != "deny"
	}
}

// A probe is a request.
type probe struct{ method, target, body string }

// listQuery draws a listing. One separator cuts a character in two.
func (d generator) listQuery() backend.ListQuery {
	q := backend.ListQuery{Prefix: d.name(0, 2), Separator: d.pick("", "", "/", "b", "a/", "\xc3"), Limit: d.IntN(4), Values: d.IntN(2) == 0}
	if d.IntN(2) == 0 {
		q.After = d.name(1, 3)
	}
	return q
}

func listParams(q backend.ListQuery) string {
	params := url.Values{"prefix": {q.Prefix}, "separator": {q.Separator}, "after": {q.After}, "limit": {fmt.Sprint(q.Limit)}}
	if q.Values {
		params.Set("values", "")
	}
	return params.Encode()
}

// probe draws a request. index is the last one that the caller received.
func (d generator) probe(index, tx string) probe {
	key, prefix := url.PathEscape(d.name(1, 4)), url.PathEscape(d.name(0, 2))
	wait := d.pick("", "&wait=1ms&index="+index)
	op := func() string {
		return fmt.Sprintf(`{"Verb":%q,"Key":%q,"Value":"dg=="}`, d.pick("get", "get-or-empty", "get-tree", "get-tree", "check-not-exists", "set", "delete-tree"), d.name(0, 2))
	}
	probes := []probe{
		{"GET", "/v1/kv/" + key + "?" + d.pick("", "stale") + wait, ""},
		{"GET", "/v1/kv/" + prefix + "?recurse" + wait, ""},
		{"GET", "/v1/kv/" + prefix + "?keys&separator=" + d.pick("", "/", "b") + wait, ""},
		{"GET", "/v1/chord/list?" + listParams(d.listQuery()), ""},
		{"GET", "/v1/chord/list?" + listParams(d.listQuery()), ""},
		{"POST", "/v1/chord/tx/list?id=" + tx + "&" + listParams(d.listQuery()), ""},
		{"POST", "/v1/chord/tx/get?id=" + tx + "&key=" + key, ""},
		{"GET", "/v1/chord/watch?after=0&" + d.pick("prefix="+prefix, "key="+key), ""},
		{"PUT", "/v1/txn", `[{"KV":` + op() + `},{"KV":` + op() + `}]`},
		{"POST", "/v1/chord/txn", `{"Ops":[` + op() + `]}`},
		{"PUT", "/v1/kv/" + key + d.pick("", "?cas=0", "?fence_token=1&fence_key="+url.QueryEscape(d.name(1, 2))), "v"},
		{"DELETE", "/v1/kv/" + d.pick(key, prefix+"?recurse"), ""},
		{"POST", d.pick("/v1/chord/pop/"+key, "/v1/chord/popitem"), ""},
		{"GET", "/v1/ring/locate/" + key, ""},
	}
	return probes[d.IntN(len(probes))]
}

// A twin is one of two rings that differ only in keys which the token may not read.
type twin struct {
	*node
	store        backend.Backend
	root, secret string
	accessor, tx string
}

// promptWatch reports a changed state even if the caller's deadline has passed, so that the response to a
// short blocking query does not depend on the machine's load.
type promptWatch struct{ *apitest.Recorder }

func (p promptWatch) Watch(ctx context.Context, q backend.WatchQuery) (uint64, error) {
	index, err := p.Recorder.Watch(context.WithoutCancel(ctx), backend.WatchQuery{Key: q.Key, Prefix: q.Prefix})
	if err != nil || index != q.After {
		return index, err
	}
	return p.Recorder.Watch(ctx, q)
}

// newTwin serves store, or a new memory backend if store is nil.
func newTwin(t *testing.T, rules string, ordered bool, store backend.Backend) *twin {
	w := &twin{}
	w.node, w.root, _ = serveWithACLs(t, func(c *Config) {
		w.store = cmp.Or[backend.Backend](store, promptWatch{c.Backend.(*apitest.Recorder)})
		c.Backend = w.store
	})
	w.handler.ordered = ordered
	w.secret = w.TokenFor(w.root, "narrow", rules)
	w.accessor = w.accessorOf(w.secret)
	var begun wire.TxBegun
	require.NoError(t, json.Unmarshal([]byte(w.ask(probe{"POST", "/v1/chord/tx/begin", ""}, w.root).Body), &begun))
	w.tx = begun.ID
	return w
}

// ask sends a probe, and removes from the response what differs between any two rings.
func (w *twin) ask(p probe, token string) apitest.Response {
	r := httptest.NewRequest(p.method, strings.Replace(p.target, "id=TX", "id="+w.tx, 1), strings.NewReader(p.body))
	r.Header.Set(wire.HeaderToken, token)
	got := httptest.NewRecorder()
	w.handler.ServeHTTP(got, r)
	for _, values := range got.Header() {
		values[0] = strings.ReplaceAll(values[0], w.accessor, "ACCESSOR")
	}
	return apitest.Response{Status: got.Code, Header: got.Header(), Body: strings.ReplaceAll(got.Body.String(), w.accessor, "ACCESSOR")}
}

// viewSeeds returns the number of random rule sets that a test tries.
func viewSeeds() uint64 {
	if testing.Short() {
		return 12
	}
	return 80
}

// TestHiddenKeysChangeNoAnswer sends the same requests to two rings that differ only in keys which
// the caller may not read, and requires the same status, headers and body from both.
func TestHiddenKeysChangeNoAnswer(t *testing.T) {
	for seed := range viewSeeds() {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			d := generator{rand.New(rand.NewPCG(seed, 0))}
			rules, readable := d.rules()
			a, b := newTwin(t, rules, seed%2 == 0, nil), newTwin(t, rules, seed%2 == 0, nil)
			var onlyHidden string // the one hidden key of b
			index := "1"
			for step := range 200 {
				key := d.name(1, 4)
				put := probe{"PUT", "/v1/kv/" + url.PathEscape(key), fmt.Sprint(step)}
				switch {
				case d.IntN(3) > 0:
					p, anonymous := d.probe(index, "TX"), d.IntN(8) == 0
					tokenA, tokenB := a.secret, b.secret
					if anonymous {
						tokenA, tokenB = "", ""
					}
					got := a.ask(p, tokenA)
					require.Equal(t, got, b.ask(p, tokenB), "%v with the rules\n%s", p, rules)
					if reported := got.Header.Get("X-Consul-Index"); reported != "" {
						index = reported
					}
				case readable(key):
					require.Equal(t, a.ask(put, a.root), b.ask(put, b.root))
				default:
					// The index advances in both rings, but only a gets a new key and a request.
					require.Equal(t, http.StatusOK, a.ask(put, a.root).Status)
					if onlyHidden == "" {
						onlyHidden = key
					}
					_, err := b.store.Put(t.Context(), onlyHidden, nil, backend.PutOptions{})
					require.NoError(t, err)
				}
			}
		})
	}
}

func ringOfOne(t *testing.T) *chord.Instance {
	t.Helper()
	ring, err := chord.Start(chord.Config{Name: "a", Memory: true, Expect: 1, GossipAddr: "127.0.0.1:0", MeshAddr: "127.0.0.1:0"})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, ring.Close()) })
	<-ring.Ready()
	return ring
}

// TestHiddenKeysChangeNoAnswerOfARing reads a real ring before and after hidden keys are added. Its indexes
// are timestamps, so two separate rings would always differ.
func TestHiddenKeysChangeNoAnswerOfARing(t *testing.T) {
	for seed := range uint64(10) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			d := generator{rand.New(rand.NewPCG(seed, 2))}
			rules, readable := d.rules()
			ring := ringOfOne(t)
			w := newTwin(t, rules+`session_prefix "" { policy = "read" }`, false, ring)
			session := w.sessionFor(w.root, `{"TTL":"1h"}`)
			write := func(count int, visible bool) {
				for range count {
					if key := d.name(1, 6); readable(key) == visible {
						require.Equal(t, 200, w.ask(probe{"PUT", "/v1/kv/" + url.PathEscape(key) + "?acquire=" + session, "v"}, w.root).Status)
					}
				}
			}
			write(30, true)
			probes := []probe{{"GET", "/v1/chord/locks/" + session, ""}}
			for len(probes) < 60 {
				if p := d.probe("1", "TX"); p.method == "GET" && !strings.Contains(p.target, "wait") {
					probes = append(probes, p)
				}
			}
			readAll := func() (answers []apitest.Response) {
				fresh := *w // Its handler has not returned any index yet.
				fresh.node = serve(t, func(c *Config) { c.Backend = ring })
				require.Eventually(t, fresh.handler.resolver.Enabled, 20*time.Second, time.Millisecond)
				fresh.ask(probe{"GET", "/v1/kv/?recurse", ""}, w.root)
				for _, p := range probes {
					answers = append(answers, fresh.ask(p, w.secret))
				}
				return answers
			}
			before := readAll()
			write(250, false)
			for i, after := range readAll() {
				require.Equal(t, before[i], after, "%v with the rules\n%s", probes[i], rules)
			}
		})
	}
}

// TestPartialViewListsTheReadableKeys compares a narrow token's listings with those of a backend
// that holds only the readable keys.
func TestPartialViewListsTheReadableKeys(t *testing.T) {
	for seed := range viewSeeds() {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			d := generator{rand.New(rand.NewPCG(seed, 1))}
			rules, readable := d.rules()
			var store backend.Backend
			if seed%10 == 0 {
				store = ringOfOne(t)
			}
			w := newTwin(t, rules, store == nil, store)
			model := memory.New(backend.DefaultLimits())
			defer func() { require.NoError(t, model.Close()) }()
			for range 60 {
				key, stores := d.name(1, 4), []backend.Backend{w.store}
				if readable(key) {
					stores = append(stores, model)
				}
				for _, s := range stores {
					_, err := s.Put(t.Context(), key, nil, backend.PutOptions{})
					require.NoError(t, err)
				}
			}
			c, err := NewTestClient(w.Listener.Addr().String(), w.secret)
			require.NoError(t, err)
			defer func() { require.NoError(t, c.Close()) }()
			for range 40 {
				q := d.listQuery()
				want, err := model.List(t.Context(), q)
				require.NoError(t, err)
				got, err := c.List(t.Context(), q)
				require.NoError(t, err)
				require.Equal(t, want.Names(), got.Names(), "%+v with the rules\n%s", q, rules)
				require.Equal(t, want.More, got.More, "%+v with the rules\n%s", q, rules)

				if !strings.Contains(rules, `"read"`) && !strings.Contains(rules, `"write"`) {
					continue // A token without a right to any key may not use transactions.
				}
				var inTx wire.List
				answer := w.ask(probe{"POST", "/v1/chord/tx/list?id=TX&" + listParams(q), ""}, w.secret)
				require.NoError(t, json.Unmarshal([]byte(answer.Body), &inTx), answer.Body)
				listed := []string{}
				for _, it := range inTx.Items {
					listed = append(listed, cmp.Or(string(it.RawName), it.Name))
				}
				require.Equal(t, want.Names(), listed, "%+v in a transaction with the rules\n%s", q, rules)
				require.Equal(t, want.More, inTx.More, "%+v in a transaction with the rules\n%s", q, rules)

				want, err = model.List(t.Context(), backend.ListQuery{Prefix: q.Prefix})
				require.NoError(t, err)
				tree, err := c.Txn(t.Context(), []backend.TxnOp{{Verb: backend.VerbGetTree, Key: q.Prefix}})
				require.NoError(t, err)
				names := []string{}
				for _, one := range tree.Results {
					names = append(names, one.Entry.Key)
				}
				require.Equal(t, want.Names(), names, "the tree %q with the rules\n%s", q.Prefix, rules)
			}
		})
	}
}

// countedLists counts the items that listings read from a backend.
type countedLists struct {
	*apitest.Recorder
	items *atomic.Int64
}

func (c countedLists) List(ctx context.Context, q backend.ListQuery) (*backend.ListResult, error) {
	page, err := c.Recorder.List(ctx, q)
	if err == nil {
		c.items.Add(int64(len(page.Items)))
	}
	return page, err
}

func TestListingSkipsADeniedRange(t *testing.T) {
	var read atomic.Int64
	var store backend.Backend
	n, root, _ := serveWithACLs(t, func(c *Config) { store, c.Backend = c.Backend, countedLists{c.Backend.(*apitest.Recorder), &read} })
	token := n.TokenFor(root, "app", `key_prefix "" { policy = "read" }`+"\n"+`key_prefix "m/" { policy = "deny" }`)
	for i := range 1000 {
		for _, key := range []string{"a", fmt.Sprint("m/", i), "z"} {
			_, err := store.Put(t.Context(), key, nil, backend.PutOptions{})
			require.NoError(t, err)
		}
	}
	require.Contains(t, n.Send("GET", "/v1/chord/list?after=a&limit=2", "", wire.HeaderToken, token).Body, `"Items":[{"Name":"z"}],"More":false`)
	require.Less(t, read.Load(), int64(10))
}

func TestHiddenChangeEndsNoWait(t *testing.T) {
	n, root, _ := serveWithACLs(t, nil)
	token := n.TokenFor(root, "app", `key_prefix "app/" { policy = "read" }`+"\n"+`key "app/hidden" { policy = "deny" }`)
	var before wire.WatchResult
	require.NoError(t, json.Unmarshal([]byte(n.Send("GET", "/v1/chord/watch?prefix=app/", "", wire.HeaderToken, token).Body), &before))
	watch := fmt.Sprint("/v1/chord/watch?prefix=app/&after=", before.Index)
	require.Equal(t, 200, n.Send("PUT", "/v1/kv/app/hidden", "v", wire.HeaderToken, root).Status)
	began := time.Now()
	idle := n.Send("GET", watch, "", wire.HeaderToken, token, wire.HeaderTimeout, "1s")
	require.JSONEq(t, fmt.Sprintf(`{"index":%d}`, before.Index), idle.Body)
	require.GreaterOrEqual(t, time.Since(began), time.Second-wire.AnswerTime(time.Second), "the watch waits until its deadline")

	answer := make(chan apitest.Response, 1)
	go func() { answer <- n.Send("GET", watch, "", wire.HeaderToken, token) }()
	require.Eventually(t, func() bool { return n.handler.Stats().Waiting == 1 }, 20*time.Second, time.Millisecond)
	require.Equal(t, 200, n.Send("PUT", "/v1/kv/app/visible", "v", wire.HeaderToken, root).Status)
	var after wire.WatchResult
	require.NoError(t, json.Unmarshal([]byte((<-answer).Body), &after))
	require.Greater(t, after.Index, before.Index)
}

func TestFenceOfAHiddenLockIsRefused(t *testing.T) {
	n, root, _ := serveWithACLs(t, nil)
	token := n.TokenFor(root, "app", `key_prefix "app/" { policy = "write" }`)
	for _, got := range []apitest.Response{
		n.Send("PUT", "/v1/kv/app/k?fence_key=vault/lock&fence_token=1", "v", wire.HeaderToken, token),
		n.Send("DELETE", "/v1/kv/app/k?fence_key=vault/lock&fence_token=1", "", wire.HeaderToken, token),
		n.Send("POST", "/v1/chord/txn", `{"Ops":[{"Verb":"set","Key":"app/k","FenceKey":"vault/lock","FenceToken":1}]}`, wire.HeaderToken, token),
	} {
		require.Equal(t, 403, got.Status, got.Body)
	}
}

func TestVerifyNeedsEveryNameThatItShows(t *testing.T) {
	n, root, _ := serveWithACLs(t, nil)
	rules := []string{`operator = "read"`, `key_prefix "" { policy = "read" }`, `session_prefix "" { policy = "read" }`, `acl = "read"`}
	for i := range rules {
		without := strings.Replace(strings.Join(rules, "\n"), rules[i], "", 1)
		require.Equal(t, 403, n.Send("POST", "/v1/ring/verify", "{}", wire.HeaderToken, n.TokenFor(root, fmt.Sprint("p", i), without)).Status, rules[i])
	}
	token := n.TokenFor(root, "all", strings.Join(rules, "\n"))
	require.Equal(t, 200, n.Send("POST", "/v1/ring/verify", "{}", wire.HeaderToken, token).Status)
	require.Equal(t, 403, n.Send("POST", "/v1/ring/verify", `{"repair":true}`, wire.HeaderToken, token).Status)
}

// TestConflictNamesNoHiddenKey creates a hidden key in a range that a transaction has listed.
func TestConflictNamesNoHiddenKey(t *testing.T) {
	const rules = `key_prefix "app/" { policy = "write" }
key_prefix "app/denied/" { policy = "deny" }
key_prefix "web/" { policy = "read" }`
	for key, status := range map[string]int{"vault/master": 200, "app/denied/master": 409} {
		w := newTwin(t, rules, false, ringOfOne(t))
		require.Equal(t, 200, w.ask(probe{"POST", "/v1/chord/tx/list?id=TX", ""}, w.secret).Status)
		require.Equal(t, 200, w.ask(probe{"PUT", "/v1/kv/" + key, "v"}, w.root).Status)
		require.Equal(t, 200, w.ask(probe{"POST", "/v1/chord/tx/put?id=TX&key=app/k", "v"}, w.secret).Status)
		got := w.ask(probe{"POST", "/v1/chord/tx/commit?id=TX", ""}, w.secret)
		require.Equal(t, status, got.Status, key)
		require.NotContains(t, fmt.Sprint(got), "master")
	}
}

func TestPlaceholderOperationIsNoProbe(t *testing.T) {
	n, root, _ := serveWithACLs(t, nil)
	token := n.TokenFor(root, "app", `key_prefix "app/" { policy = "write" }`)
	op := fmt.Sprintf(`{"KV":{"Verb":%q,"Key":%q,"Index":%d}}`, failingOp.Verb, failingOp.Key, failingOp.Index)
	for _, ops := range []string{op, op + `,{"KV":{"Verb":"none"}}`} {
		require.Contains(t, n.Send("PUT", "/v1/txn", "["+ops+"]", wire.HeaderToken, token).Body, "Permission denied")
	}
	require.NotContains(t, n.Send("PUT", "/v1/txn", `[{"KV":{"Verb":"set","Key":"app/k"}},{"KV":{"Verb":"none"}}]`, wire.HeaderToken, token).Body, "Permission denied")
}
