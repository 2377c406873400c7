//go:build nodesim

package nodesim

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
)

// startConsul starts callers that send what Consul's client does. They often write what a key already holds, which
// the server treats differently for them.
func startConsul(c *callers) {
	r := newRegisters(c, "k")
	r.consul = true
	step := func() {
		folder, key := r.weight/accessesPerFolder, rand.N(3)
		for i := 0; i < 3 && !c.over; i++ {
			r.weight++
			r.access(c.machines, folder, pick("put", "put", "put", "cas", "create", "delete", "fill", "fill", "txn", "get", "get", "list"), key)
		}
	}
	for range 2 {
		c.loopAtMost(16, 2*time.Second, step)
	}
	c.loopAtMost(10, time.Second, c.blockingQuery)
}

// consulClient replaces the calls that Consul's API has with requests that have none of this project's headers.
type consulClient struct {
	storage
	p *process
}

func (p *process) consulClient() consulClient { return consulClient{p.httpClient(p.w.adminToken), p} }

// consulEntry is an entry or an operation in Consul's JSON.
type consulEntry struct {
	Verb        string `json:",omitempty"`
	Key         string
	Value       []byte
	ModifyIndex uint64 `json:",omitempty"`
}

func (e *consulEntry) entry() *backend.Entry {
	return &backend.Entry{Key: e.Key, Value: e.Value, ModifyIndex: e.ModifyIndex}
}

// do sends a request, and decodes the response into result unless nothing was found.
func (c consulClient) do(ctx context.Context, method, path string, body []byte, result any) (index string, err error) {
	req, err := http.NewRequestWithContext(ctx, method, "http://"+c.p.addr(httpPort)+"/v1/"+path, bytes.NewReader(body))
	if err != nil {
		return "", err
	}
	req.Header.Set("X-Consul-Token", c.p.w.adminToken)
	resp, err := c.p.api.transport.RoundTrip(req)
	if err == nil {
		defer resp.Body.Close()
		body, err = io.ReadAll(resp.Body)
	}
	if err != nil {
		return "", backend.Errorf(backend.UnknownOutcome, "", "%v", err)
	}
	code := backend.Invalid
	switch index = resp.Header.Get("X-Consul-Index"); resp.StatusCode {
	case http.StatusOK:
		return index, json.Unmarshal(body, result)
	case http.StatusNotFound:
		return index, nil
	case http.StatusConflict:
		code = backend.Conflict
	case http.StatusServiceUnavailable, http.StatusForbidden:
		code = backend.NotReady
	case http.StatusInternalServerError:
		code = backend.UnknownOutcome
	}
	return "", backend.Errorf(code, "", "%s: %s", resp.Status, body)
}

func (c consulClient) Get(ctx context.Context, key string, _ backend.GetOptions) (*backend.Entry, error) {
	var found []consulEntry
	_, err := c.do(ctx, "GET", "kv/"+key, nil, &found)
	if len(found) == 0 {
		return nil, err
	}
	return found[0].entry(), err
}

func (c consulClient) List(ctx context.Context, q backend.ListQuery) (*backend.ListResult, error) {
	var found []consulEntry
	_, err := c.do(ctx, "GET", "kv/"+q.Prefix+"?recurse", nil, &found)
	res := &backend.ListResult{}
	for _, e := range found {
		res.Items = append(res.Items, backend.ListItem{Name: e.Key, Entry: e.entry()})
	}
	return res, err
}

// Put returns no index, because Consul reports none.
func (c consulClient) Put(ctx context.Context, key string, value []byte, opts backend.PutOptions) (uint64, error) {
	path, stored := "kv/"+key, false
	if index, conditional := opts.If.Index(); conditional {
		path += fmt.Sprint("?cas=", index)
	}
	_, err := c.do(ctx, "PUT", path, value, &stored)
	if err == nil && !stored {
		err = backend.ErrConflict
	}
	return 0, err
}

func (c consulClient) Delete(ctx context.Context, key string, _ backend.DeleteOptions) error {
	return errOf(c.do(ctx, "DELETE", "kv/"+key, nil, new(bool)))
}

// Txn requires that the operations have distinct keys.
func (c consulClient) Txn(ctx context.Context, ops []backend.TxnOp) (*backend.TxnResult, error) {
	type item struct{ KV consulEntry }
	var request []item
	for _, op := range ops {
		request = append(request, item{consulEntry{Verb: fmt.Sprint(op.Verb), Key: op.Key, Value: op.Value}})
	}
	body, err := json.Marshal(request)
	if err != nil {
		return nil, err
	}
	var response struct{ Results []item }
	_, err = c.do(ctx, "PUT", "txn", body, &response)
	res := &backend.TxnResult{}
	for _, got := range response.Results {
		i := slices.IndexFunc(ops, func(op backend.TxnOp) bool { return op.Key == got.KV.Key })
		res.Results = append(res.Results, backend.TxnOpResult{Op: i, Entry: got.KV.entry()})
	}
	return res, err
}

// blockingQuery checks that a blocking query of a key or a prefix returns after a change. The key may exist, and its
// last write may have changed nothing.
func (c *callers) blockingQuery() {
	up := c.running()
	if len(up) == 0 {
		return
	}
	client, folder := pick(up...).proc.consulClient(), fmt.Sprintf("q/%d/", c.unique())
	for range rand.N(3) {
		if _, err := client.Put(within(time.Second), folder+"k", []byte("old"), backend.PutOptions{}); err != nil {
			return
		}
	}
	query := "kv/" + folder + pick("?recurse", "?recurse", "k?consistent")
	index, err := client.do(within(time.Second), "GET", query, nil, new(any))
	if err != nil {
		return
	}
	c.requireWakeup(fmt.Sprint("the blocking query ", query, " at ", client.p), folder+"k", func(ctx context.Context) {
		client.do(ctx, "GET", query+"&wait=10m&index="+index, nil, new(any))
	})
}
