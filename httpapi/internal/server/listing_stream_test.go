package server

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/memory"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/apitest"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/wire"
	"github.com/chord-plugin/chord-plugin/internal/extension"
)

// streamingStore is a backend that lists from snapshots.
type streamingStore struct {
	*memory.Store
	inProgress bool
	// before is called with the number of each walk before it starts, and may fail it.
	before func(walk int32) error
	walks  atomic.Int32
}

func (*streamingStore) Ordered() bool { return false }

func (s *streamingStore) ListStream(ctx context.Context, prefix string, values bool, do func(extension.ListWalk) error) error {
	return do(func(take func(*backend.ListItem) error) (extension.ListWalked, error) {
		if walk := s.walks.Add(1); s.before != nil {
			if err := s.before(walk); err != nil {
				return extension.ListWalked{}, err
			}
		}
		page, err := s.List(ctx, backend.ListQuery{Prefix: prefix, Values: values})
		if err != nil {
			return extension.ListWalked{}, err
		}
		for i := 0; i < len(page.Items) && err == nil; i++ {
			err = take(&page.Items[i])
		}
		return extension.ListWalked{Index: page.Index, UnderWay: s.inProgress}, err
	})
}

const streamedKeys = 1200

// streamedStore returns a store with enough keys for several chunks of a response, two in each folder.
func streamedStore(t *testing.T) *memory.Store {
	store := memory.New(backend.Limits{MaxKeySize: 600, MaxValueSize: 10})
	t.Cleanup(func() { require.NoError(t, store.Close()) })
	for i := range streamedKeys {
		_, err := store.Put(t.Context(), fmt.Sprintf("p/<%0500d>/%d]", i/2, i), []byte{byte(i)}, backend.PutOptions{})
		require.NoError(t, err)
	}
	return store
}

// serveWithin serves a backend with the given limits on a listing in memory.
func serveWithin(t *testing.T, s *streamingStore, items, bytes int) *node {
	n := serve(t, func(cfg *Config) { cfg.Backend = s })
	n.handler.maxItems, n.handler.maxBytes = items, bytes
	return n
}

// A streamed listing has the same bytes and index as one from memory.
func TestStreamedListing(t *testing.T) {
	store := streamedStore(t)
	for _, query := range []string{"keys", "recurse", "keys&separator=/", "keys&pretty", "recurse&pretty"} {
		var want apitest.Response
		for walks, limits := range [][2]int{{maxListItems, maxListBytes}, {80, maxListBytes}, {80, 4000}} {
			s := &streamingStore{Store: store}
			n := serveWithin(t, s, limits[0], limits[1])
			got := n.Send("GET", "/v1/kv/p/?"+query, "")
			if walks == 0 {
				want = got
			}
			require.Equal(t, 200, got.Status)
			require.EqualValues(t, walks, s.walks.Load(), query)
			require.True(t, want.Body == got.Body, "%s in %d walks", query, walks)
			for _, name := range []string{"X-Consul-Index", "Content-Type"} {
				require.Equal(t, want.Header.Get(name), got.Header.Get(name), query)
			}
			n.awaitListings(0)
		}
	}
}

// Without a usable snapshot, a listing that fits in memory is served from there, and is linearizable.
func TestListingWithoutGoodSnapshot(t *testing.T) {
	store := streamedStore(t)
	busy := func(int32) error { return backend.Errorf(backend.NotReady, "", "too busy") }
	old := func(int32) error { return backend.Errorf(backend.Invalid, "", "upgrade") }
	for name, c := range map[string]struct {
		from          *streamingStore
		query         string
		items, status int
	}{
		"busy":                {&streamingStore{before: busy}, "keys", streamedKeys, 200},
		"busy, too long":      {&streamingStore{before: busy}, "keys", 80, 503},
		"old":                 {&streamingStore{before: old}, "keys", streamedKeys, 200},
		"old, too long":       {&streamingStore{before: old}, "keys", 80, 413},
		"under way, too long": {&streamingStore{inProgress: true}, "keys", 80, 200},
		"blocking, too long":  {&streamingStore{}, "keys&index=1", 80, 413},
	} {
		c.from.Store = store
		require.Equal(t, c.status, serveWithin(t, c.from, c.items, maxListBytes).Send("GET", "/v1/kv/p/?"+c.query, "").Status, name)
	}
	n := serveWithin(t, &streamingStore{Store: store, inProgress: true}, streamedKeys, maxListBytes)
	n.handler.unchecked = &streamingStore{Store: streamedStore(t), inProgress: true}
	first := fmt.Sprintf("p/<%0500d>/0]", 0)
	require.NoError(t, store.Delete(t.Context(), first, backend.DeleteOptions{}))
	got := n.Send("GET", "/v1/kv/p/?keys", "")
	require.Contains(t, got.Body, `/1]"`)
	require.NotContains(t, got.Body, `/0]"`, "the snapshot was sent")
}

// The server aborts a stream if it cannot send the state that its index stands for.
func TestStreamAborts(t *testing.T) {
	store := streamedStore(t)
	for name, second := range map[string]func() error{
		"fails": func() error { return backend.ErrNotReady },
		"differs": func() error {
			_, err := store.Put(t.Context(), "p/new", nil, backend.PutOptions{})
			return err
		},
	} {
		n := serveWithin(t, &streamingStore{Store: store, before: func(walk int32) error {
			if walk == 2 {
				return second()
			}
			return nil
		}}, 80, 4000)
		resp, err := n.Client().Get(n.URL + "/v1/kv/p/?keys")
		if err == nil {
			var body []byte
			body, err = io.ReadAll(resp.Body)
			require.NoError(t, resp.Body.Close())
			require.False(t, json.Valid(body), "a decoder that stops at the end of the array would accept it")
		}
		require.Error(t, err, name)
		n.awaitListings(0)
	}
}

// Snapshots are not filtered, so only a caller that may read the whole prefix gets a streamed listing.
func TestStreamRequiresFullReadAccess(t *testing.T) {
	s := &streamingStore{Store: streamedStore(t)}
	n, root, _ := serveWithACLs(t, func(cfg *Config) { cfg.Backend.(*apitest.Recorder).Store = s.Store })
	hidden := fmt.Sprintf("p/<%0500d>/0]", 0)
	part := n.TokenFor(root, "part", fmt.Sprintf("key_prefix \"p/\" { policy = \"read\" }\nkey %q { policy = \"deny\" }", hidden))
	n.handler.unchecked, n.handler.ordered, n.handler.maxItems = s, false, streamedKeys

	require.Equal(t, 404, n.Send("GET", "/v1/kv/p/?keys", "").Status)
	got := n.Send("GET", "/v1/kv/p/?keys", "", wire.HeaderToken, part)
	require.Contains(t, got.Body, `/1]"`)
	require.NotContains(t, got.Body, `/0]"`)
	require.Zero(t, s.walks.Load())

	require.Contains(t, n.Send("GET", "/v1/kv/p/?keys", "", wire.HeaderToken, root).Body, `/0]"`)
	require.EqualValues(t, 1, s.walks.Load())
}
