package server

import (
	"context"
	"fmt"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/memory"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/apitest"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/wire"
)

// partialRules allow reading app/, except for one part.
const partialRules = `key_prefix "app/" { policy = "read" }` + "\n" + `key_prefix "app/hidden" { policy = "deny" }`

// A follower calls Changes for one prefix, and keeps the cursor.
type follower struct {
	t      *testing.T
	client TestClient
	prefix string
	cursor backend.Cursor
}

// follow returns a follower that has its first cursor.
func (n *node) follow(token, prefix string) *follower {
	n.t.Helper()
	f := &follower{t: n.t, client: n.clientWith(token), prefix: prefix}
	require.Empty(n.t, f.next().Keys)
	return f
}

func (n *node) clientWith(token string) TestClient {
	n.t.Helper()
	c, err := NewTestClient(n.Listener.Addr().String(), token)
	require.NoError(n.t, err)
	n.t.Cleanup(func() { require.NoError(n.t, c.Close()) })
	return c
}

func (f *follower) call(wait time.Duration) (*backend.ChangesResult, error) {
	got, err := f.client.Changes(f.t.Context(), backend.ChangesQuery{Prefix: f.prefix, Cursor: f.cursor, Wait: wait})
	if err == nil {
		f.cursor = got.Cursor
	}
	return got, err
}

func (f *follower) next() *backend.ChangesResult {
	f.t.Helper()
	got, err := f.call(0)
	require.NoError(f.t, err)
	return got
}

// startWaiting begins a call with the longest wait. It returns a function that returns the call's result.
func (f *follower) startWaiting(n *node) func() (*backend.ChangesResult, error) {
	var got *backend.ChangesResult
	done := make(chan error, 1)
	go func() {
		var err error
		got, err = f.call(backend.MaxChangesWait)
		done <- err
	}()
	require.Eventually(f.t, func() bool { return n.handler.Stats().Waiting == 1 }, 20*time.Second, time.Millisecond)
	return func() (*backend.ChangesResult, error) {
		err := <-done
		return got, err
	}
}

// putKeys writes keys directly to the node's backend.
func (n *node) putKeys(keys ...string) {
	n.t.Helper()
	for _, key := range keys {
		_, err := n.handler.unchecked.Put(n.t.Context(), key, nil, backend.PutOptions{})
		require.NoError(n.t, err)
	}
}

func numberedKeys(prefix string, count int) []string {
	keys := make([]string, count)
	for i := range keys {
		keys[i] = fmt.Sprintf("%s%05d", prefix, i)
	}
	return keys
}

// hookedFeed calls a function after each call of Changes.
type hookedFeed struct {
	*apitest.Recorder
	after func(*backend.ChangesResult)
}

func (h hookedFeed) Changes(ctx context.Context, q backend.ChangesQuery) (*backend.ChangesResult, error) {
	got, err := h.Recorder.Changes(ctx, q)
	if err == nil {
		h.after(got)
	}
	return got, err
}

func serveHookedFeed(t *testing.T, after func(*backend.ChangesResult)) (n *node, root string) {
	n, root, _ = serveWithACLs(t, func(c *Config) { c.Backend = hookedFeed{c.Backend.(*apitest.Recorder), after} })
	return n, root
}

func TestChangesRejectsBadParameters(t *testing.T) {
	n := serve(t, nil)
	cursor := string(n.follow("", "a/").cursor)
	for query, message := range map[string]string{
		"curser=" + cursor:                       `"curser" is not supported`,
		"index=5":                                "takes prefix, cursor and wait",
		"prefix=a/&prefix=b/":                    `"prefix" is given more than once`,
		"wait=30":                                "give a duration with a unit",
		"wait=-1s":                               "choose a wait from 0 to 10m",
		"wait=11m":                               "choose a wait from 0 to 10m",
		"prefix=%ff":                             "valid UTF-8",
		"prefix=%00":                             "control characters",
		"prefix=/a":                              "must not begin with '/'",
		"prefix=a/&cursor=%zz":                   "Invalid query",
		"ns=other":                               "namespaces",
		"prefix=b/&cursor=" + cursor:             "cursor",
		"prefix=a/&cursor=nonsense":              "cursor",
		"prefix=a/&cursor=acl1-AAAA":             "cursor",
		"cursor=" + strings.Repeat("a", 1<<13+1): "no cursor has more than",
	} {
		got := n.Send("GET", "/v1/chord/changes?"+query, "")
		require.Equal(t, 400, got.Status, "%.80s: %s", query, got.Body)
		require.Contains(t, got.Body, message)
	}
	require.Contains(t, n.Send("GET", "/v1/chord/changes?prefix=&cursor=&wait=", "").Body, `{"Keys":[],"Cursor":"`)
}

func TestChangesOfOddKeys(t *testing.T) {
	n := serve(t, nil)
	const prefix = "a b+%2F&;#?//../é"
	f := n.follow("", prefix)
	keys := []string{prefix, prefix + `"\<>`, prefix + "\u2028", prefix + "\ufffd"}
	n.putKeys(keys...)
	require.Equal(t, keys, f.next().Keys)
}

func TestChangesWithoutAFeed(t *testing.T) {
	n := serve(t, func(c *Config) { c.Backend = &apitest.Scripted{} })
	_, err := n.client().Changes(t.Context(), backend.ChangesQuery{})
	require.ErrorIs(t, err, backend.ErrUnsupported)
}

func TestChangesWaitInTheirOwnLane(t *testing.T) {
	var waits atomic.Int32
	n := serve(t, func(c *Config) {
		c.Observe = func(kind string, _ int, _ time.Duration) {
			if kind == "wait" {
				waits.Add(1)
			}
		}
	})
	f := n.follow("", "a/")
	result := f.startWaiting(n)
	require.Eventually(t, func() bool { return n.handler.Stats().InFlight == 0 }, 20*time.Second, time.Millisecond)
	n.putKeys("a/k")
	got, err := result()
	require.NoError(t, err)
	require.Equal(t, []string{"a/k"}, got.Keys)
	require.Eventually(t, func() bool { return waits.Load() == 1 }, 20*time.Second, time.Millisecond)

	n.putKeys("a/k")
	target := "/v1/chord/changes?prefix=a/&wait=10m&cursor=" + url.QueryEscape(string(f.cursor))
	require.Equal(t, "10m30s", n.Send("GET", target, "").Header.Get(wire.HeaderTimeout))
	require.Equal(t, "20m0s", n.Send("GET", target, "", wire.HeaderTimeout, "1h").Header.Get(wire.HeaderTimeout))
}

func TestShutdownEndsAWaitForChanges(t *testing.T) {
	n := serve(t, nil)
	result := n.follow("", "").startWaiting(n)
	require.NoError(t, n.Config.Shutdown(t.Context()))
	_, err := result()
	require.ErrorIs(t, err, backend.ErrNotReady)
	require.ErrorContains(t, err, "call another agent with the same cursor")
}

func TestChangesOfHiddenKeysDoNotShow(t *testing.T) {
	var sawHidden atomic.Bool
	n, root := serveHookedFeed(t, func(got *backend.ChangesResult) { sawHidden.Store(len(got.Keys) > 0) })
	f := n.follow(n.TokenFor(root, "app", partialRules), "")

	result := f.startWaiting(n)
	n.putKeys("app/hidden", "other")
	require.Eventually(t, sawHidden.Load, 20*time.Second, time.Millisecond)
	n.putKeys("app/a")
	got, err := result()
	require.NoError(t, err)
	require.Equal(t, []string{"app/a"}, got.Keys, "a hidden change does not end the wait")

	n.putKeys("app/z")
	n.putKeys(numberedKeys("app/hidden/", 2*backend.MaxChangedKeys)...)
	n.putKeys("app/a", "app/z")
	got = f.next()
	require.Equal(t, []string{"app/a", "app/z"}, got.Keys)
	require.False(t, got.More, "pages of hidden keys do not set More")

	n.putKeys("other")
	got, err = f.call(20 * time.Millisecond)
	require.NoError(t, err)
	require.Empty(t, got.Keys)
	require.False(t, got.More)
}

func TestChangesOfManyReadableKeys(t *testing.T) {
	n, root, _ := serveWithACLs(t, nil)
	f := n.follow(n.TokenFor(root, "app", partialRules), "app/")
	want := numberedKeys("app/", backend.MaxChangedKeys+10)
	for _, key := range want {
		n.putKeys(key, "app/hidden/"+key)
	}
	first, second := f.next(), f.next()
	require.True(t, first.More)
	require.False(t, second.More)
	require.Equal(t, want, append(first.Keys, second.Keys...))
}

// A reader must get ahead even if hidden keys change faster than the agent can skip them.
func TestEndlessHiddenChangesDoNotStallAReader(t *testing.T) {
	var endless atomic.Bool
	n, root := serveHookedFeed(t, func(got *backend.ChangesResult) { got.More = endless.Load() })
	token := n.TokenFor(root, "app", partialRules)
	f := n.follow(token, "app/")
	n.putKeys("app/a")
	endless.Store(true)
	require.Eventually(t, func() bool { // On a loaded machine, one attempt may time out.
		got := n.Send("GET", "/v1/chord/changes?prefix=app/&cursor="+string(f.cursor), "", wire.HeaderToken, token, wire.HeaderTimeout, "200ms")
		return strings.Contains(got.Body, `"Keys":["app/a"]`) && strings.Contains(got.Body, `"More":true`)
	}, 20*time.Second, time.Millisecond)
}

func TestChangesDenyABlindCaller(t *testing.T) {
	n, root := serveHookedFeed(t, func(*backend.ChangesResult) { t.Error("the backend was asked for changes") })
	for _, token := range []string{"", n.TokenFor(root, "app", partialRules)} {
		for _, prefix := range []string{"vault/", "app/hidden/"} {
			got := n.Send("GET", "/v1/chord/changes?prefix="+prefix, "", wire.HeaderToken, token)
			require.Equal(t, 403, got.Status)
			require.Contains(t, got.Body, fmt.Sprintf("'key:read' on any key under %q", prefix))
		}
	}
}

func TestChangesEndWhenTheTokenIsDeleted(t *testing.T) {
	n, root, _ := serveWithACLs(t, nil)
	token := n.TokenFor(root, "app", partialRules)
	result := n.follow(token, "app/").startWaiting(n)
	n.deleteToken(root, token)
	_, err := result()
	require.ErrorIs(t, err, backend.ErrUnauthorized)
}

// The policy changes after the backend has answered, and so too late for the gate to interrupt the request.
func TestChangesUseTheRightsAtTheEnd(t *testing.T) {
	for _, before := range []string{`key_prefix "" { policy = "read" }`, `key_prefix "app/" { policy = "read" }`} {
		var narrow atomic.Pointer[func()]
		n, root := serveHookedFeed(t, func(*backend.ChangesResult) {
			if do := narrow.Swap(nil); do != nil {
				(*do)()
			}
		})
		f := n.follow(n.TokenFor(root, "app", before), "app/")
		n.putKeys("app/a", "app/hidden")
		narrow.Store(new(func() { n.setRules(root, "app", partialRules) }))
		got := f.next()
		require.Equal(t, []string{"app/a"}, got.Keys)
		require.Regexp(t, "^acl1-", got.Cursor)
	}
}

func TestSealedCursors(t *testing.T) {
	n, root, _ := serveWithACLs(t, nil)
	token := n.TokenFor(root, "app", partialRules)
	plain, f := n.follow(root, "app/"), n.follow(token, "app/")
	require.NotContains(t, f.cursor, plain.cursor[len(plain.cursor)/2:])
	start := f.cursor
	require.NotEqual(t, start, f.next().Cursor, "equal cursors would show that no hidden key has changed")
	n.putKeys("app/a", "app/hidden")

	other := serve(t, func(c *Config) { c.Backend = n.handler.unchecked })
	resume := func(at *node, token string, cursor backend.Cursor) (*backend.ChangesResult, error) {
		return at.clientWith(token).Changes(t.Context(), backend.ChangesQuery{Prefix: "app/", Cursor: cursor})
	}
	for _, cursor := range []backend.Cursor{start, plain.cursor} {
		for token, want := range map[string][]string{token: {"app/a"}, root: {"app/a", "app/hidden"}} {
			got, err := resume(other, token, cursor)
			require.NoError(t, err)
			require.Equal(t, want, got.Keys)
		}
	}

	for _, damaged := range []backend.Cursor{start[:5], start[:20], start[:len(start)-4], start + "AAAA", start + "!"} {
		_, err := resume(n, token, damaged)
		require.ErrorIs(t, err, backend.ErrInvalid, damaged)
	}
	foreign, foreignRoot, _ := serveWithACLs(t, nil)
	_, err := resume(foreign, foreignRoot, start)
	require.ErrorContains(t, err, "belongs to another ring")
}

// The prefix is not a readable key, which must not hide the advice in the error.
func TestTooOldReachesANarrowToken(t *testing.T) {
	var store *memory.Store
	n, root, _ := serveWithACLs(t, func(c *Config) { store = c.Backend.(*apitest.Recorder).Store })
	store.SetChangeLogSize(2)
	plain, f := n.follow(root, "a"), n.follow(n.TokenFor(root, "app", partialRules), "a")
	n.putKeys(numberedKeys("app/", 10)...)
	_, want := plain.call(0)
	_, err := f.call(0)
	require.ErrorIs(t, err, backend.ErrTooOld)
	require.Equal(t, want, err)
}

// A token could otherwise count the writes to hidden keys by repeating a call with an expired cursor.
func TestTooOldDoesNotCountHiddenChanges(t *testing.T) {
	var store *memory.Store
	n, root, _ := serveWithACLs(t, func(c *Config) { store = c.Backend.(*apitest.Recorder).Store })
	store.SetChangeLogSize(2)
	f := n.follow(n.TokenFor(root, "app", partialRules), "app/")
	n.putKeys(numberedKeys("app/hidden", 10)...)
	_, before := f.call(0)
	require.ErrorIs(t, before, backend.ErrTooOld)
	n.putKeys("app/hidden")
	_, after := f.call(0)
	require.Equal(t, before, after)
}
