package httpapi

import (
	"context"
	"math"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/wire"
	"github.com/chord-plugin/chord-plugin/internal/admission"
	"github.com/chord-plugin/chord-plugin/internal/popping"
)

// Get reads a key with GET /v1/kv/KEY.
func (c *Client) Get(ctx context.Context, key string, opts backend.GetOptions) (*backend.Entry, error) {
	spec := keyCall(http.MethodGet, "/v1/kv/", key)
	spec.allowNotFound = true
	if opts.Stale {
		spec.query = url.Values{"stale": {""}}
	}
	return c.fetchEntry(ctx, spec)
}

// Put writes a key with PUT /v1/kv/KEY.
func (c *Client) Put(ctx context.Context, key string, value []byte, opts backend.PutOptions) (uint64, error) {
	spec := keyCall(http.MethodPut, "/v1/kv/", key)
	spec.body, spec.query = value, c.limitQuery()
	wire.SetCondition(spec.query, opts.If)
	if spec.body == nil {
		spec.body = []byte{}
	}
	wire.SetPutOptions(spec.query, opts)
	got, err := c.doChange(ctx, spec)
	if err != nil {
		return 0, err
	}
	index, err := strconv.ParseUint(got.header.Get(wire.HeaderIndex), 10, 64)
	if err != nil {
		return 0, backend.Errorf(backend.Internal, key, "%s stored the value but returned no index, so it is not a chord-plugin agent; check "+addrSettings, c.describeAddr())
	}
	return index, nil
}

// Delete removes a key with DELETE /v1/kv/KEY.
func (c *Client) Delete(ctx context.Context, key string, opts backend.DeleteOptions) error {
	spec := keyCall(http.MethodDelete, "/v1/kv/", key)
	spec.query = url.Values{}
	wire.SetCondition(spec.query, opts.If)
	wire.SetFence(spec.query, opts.Fence)
	_, err := c.doChange(ctx, spec)
	return err
}

// Pop reads a key and deletes that version. If other writers intervene repeatedly, it uses POST /v1/chord/pop/KEY.
func (c *Client) Pop(ctx context.Context, key string) (*backend.Entry, error) {
	spec := keyCall(http.MethodPost, "/v1/chord/pop/", key)
	spec.allowNotFound = true
	return popping.Key(ctx, c, key, func(ctx context.Context) (*backend.Entry, error) { return c.fetchEntry(ctx, spec) })
}

// PopItem lists a few keys, and pops one of them.
func (c *Client) PopItem(ctx context.Context) (*backend.Entry, error) {
	return popping.Any(ctx, c)
}

// List lists names or entries with GET /v1/chord/list.
func (c *Client) List(ctx context.Context, q backend.ListQuery) (*backend.ListResult, error) {
	spec := call{method: http.MethodGet, path: "/v1/chord/list", key: q.Prefix, query: url.Values{}}
	return c.list(ctx, spec, q)
}

// list performs a call that returns a page of a listing.
func (c *Client) list(ctx context.Context, spec call, q backend.ListQuery) (*backend.ListResult, error) {
	for name, value := range map[string]string{"prefix": q.Prefix, "separator": q.Separator, "after": q.After} {
		if value != "" {
			spec.query.Set(name, value)
		}
	}
	if q.Limit > 0 {
		spec.query.Set("limit", strconv.Itoa(q.Limit))
	}
	if q.Bytes > 0 {
		spec.query.Set("bytes", strconv.Itoa(q.Bytes))
	}
	if q.Values {
		spec.query.Set("values", "")
	}
	got, err := c.do(ctx, spec)
	if err != nil {
		return nil, err
	}
	var page wire.List
	if err := c.decode(spec, got, &page); err != nil {
		return nil, err
	}
	out := &backend.ListResult{More: page.More, Index: page.Index}
	for _, it := range page.Items {
		item := backend.ListItem{Name: it.Name, Folded: it.Folded}
		if it.RawName != nil {
			item.Name = string(it.RawName)
		}
		if it.Entry != nil {
			item.Entry = it.Entry.ToBackend()
		}
		out.Items = append(out.Items, item)
	}
	out.Truncate(q.Bytes) // An agent before 0.8.0 does not know the parameter.
	return out, nil
}

// fetchEntry performs a call that returns one entry, or 404 if there is none.
func (c *Client) fetchEntry(ctx context.Context, spec call) (*backend.Entry, error) {
	got, err := c.do(ctx, spec)
	if err != nil || got.status == http.StatusNotFound {
		return nil, err
	}
	var entries []wire.Entry
	if err := c.decode(spec, got, &entries); err != nil {
		return nil, err
	}
	if len(entries) != 1 {
		return nil, backend.Errorf(backend.Internal, spec.key, "%s answered with %d entries for one key", c.base.Host, len(entries))
	}
	return entries[0].ToBackend(), nil
}

// doChange performs a call that returns true, or false if its condition failed.
func (c *Client) doChange(ctx context.Context, spec call) (*reply, error) {
	got, err := c.do(ctx, spec)
	if err != nil {
		return nil, err
	}
	if e := wire.ReadError(got.header); e != nil {
		return nil, e // The body is true for a conditional delete of a missing key; see the server's kvDelete.
	}
	switch strings.TrimSpace(string(got.body)) {
	case "true":
		return got, nil
	case "false":
		return nil, backend.Errorf(backend.Conflict, spec.key, "the condition did not hold")
	}
	return nil, backend.Errorf(backend.UnknownOutcome, spec.key, "%s answered neither true nor false", c.base.Host)
}

// Watch waits for a change with GET /v1/chord/watch. At most 4,096 calls wait at the agent at once, and
// further ones queue in the client. Locks account for at most 2,048 of them.
func (c *Client) Watch(ctx context.Context, q backend.WatchQuery) (uint64, error) {
	return c.watch(ctx, q, math.MaxInt)
}

// Watch is the watch of a lock.
func (d sessionClient) Watch(ctx context.Context, q backend.WatchQuery) (uint64, error) {
	return d.watch(ctx, q, admission.MaxLockWaits)
}

// watch waits for a change, unless limit calls are already waiting.
func (c *Client) watch(ctx context.Context, q backend.WatchQuery, limit int) (uint64, error) {
	if err := c.waits.Enter(q.Key+q.Prefix, limit); err != nil {
		return 0, err
	}
	defer c.waits.Leave()
	spec := call{method: http.MethodGet, path: "/v1/chord/watch", key: q.Key + q.Prefix, longRunning: true, query: url.Values{}}
	for name, value := range map[string]string{"key": q.Key, "prefix": q.Prefix} {
		if value != "" {
			spec.query.Set(name, value)
		}
	}
	spec.query.Set("after", strconv.FormatUint(q.After, 10))
	for start := time.Now(); ; {
		var result wire.WatchResult
		if err := c.fetchJSON(ctx, spec, &result); err != nil || result.Index != q.After {
			return result.Index, err
		}
		// The agent also ends a watch at its own maximum timeout. Only for a prefix can the same index mean a change.
		if sitOutDeadline(ctx, start) || q.Key == "" {
			return q.After, nil
		}
	}
}

// DeleteTree deletes every key under a prefix with DELETE /v1/kv/PREFIX?recurse. The empty prefix matches
// all keys. A large tree is deleted key by key, as is a tree with large values when the disk is full. If
// that fails partway, the error is UnknownOutcome.
func (c *Client) DeleteTree(ctx context.Context, prefix string) error {
	_, err := c.doChange(ctx, call{
		method: http.MethodDelete, path: "/v1/kv/" + prefix, key: prefix, query: url.Values{"recurse": {""}},
		advice: "delete again to finish",
	})
	return err
}
