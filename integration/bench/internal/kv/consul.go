package kv

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
)

// consul is a client for Consul's HTTP API.
type consul struct {
	*httpClient
	router
}

// NewConsul returns a Store for members that serve Consul's HTTP API and all accept any request. It uses
// them in round-robin order.
func NewConsul(addrs []string) Store { return &consul{newHTTPClient(), &roundRobin{addrs: addrs}} }

// NewLedConsul is like NewConsul for a system in which only the leader accepts requests. It also returns a
// function that finds the leader's address.
func NewLedConsul(addrs []string) (_ Store, leads func(ctx context.Context) (string, error)) {
	w := newHTTPClient()
	l := &leaderRouter{addrs: addrs, queryLeader: func(ctx context.Context, addr string) (leads string, err error) {
		_, err = w.call(ctx, http.MethodGet, "http://"+addr+"/v1/status/leader", nil, &leads)
		return leads, err
	}}
	return &consul{w, l}, l.next
}

func (c *consul) do(ctx context.Context, method, path string, body []byte, out any) (missing bool, err error) {
	addr, err := c.next(ctx)
	if err != nil {
		return false, err
	}
	missing, err = c.call(ctx, method, "http://"+addr+path, body, out)
	if err != nil {
		c.failed(addr)
	}
	return missing, err
}

func (c *consul) Get(ctx context.Context, key string) (Entry, error) {
	var found []struct {
		Value       []byte
		ModifyIndex uint64
	}
	missing, err := c.do(ctx, http.MethodGet, "/v1/kv/"+key, nil, &found)
	switch {
	case err != nil || missing:
		return Entry{}, err
	case len(found) != 1:
		return Entry{}, fmt.Errorf("got %d entries for key %q, want 1", len(found), key)
	}
	return Entry{found[0].Value, found[0].ModifyIndex}, nil
}

func (c *consul) Put(ctx context.Context, key string, value []byte) error {
	var done bool
	if _, err := c.do(ctx, http.MethodPut, "/v1/kv/"+key, value, &done); err != nil {
		return err
	}
	if !done {
		return fmt.Errorf("%q was not stored", key)
	}
	return nil
}

func (c *consul) Swap(ctx context.Context, key string, value []byte, index uint64) (held bool, now *Entry, err error) {
	_, err = c.do(ctx, http.MethodPut, fmt.Sprintf("/v1/kv/%s?cas=%d", key, index), value, &held)
	return held, nil, err
}

func (c *consul) Names(ctx context.Context, prefix string) (int, error) {
	var names []string
	_, err := c.do(ctx, http.MethodGet, "/v1/kv/"+prefix+"?keys", nil, &names)
	return len(names), err
}

func (c *consul) Txn(ctx context.Context, keys []string, value []byte) error {
	type set struct {
		Verb, Key string
		Value     []byte
	}
	type operation struct{ KV set }
	var ops []operation
	for _, key := range keys {
		ops = append(ops, operation{set{"set", key, value}})
	}
	body, err := json.Marshal(ops)
	if err != nil {
		return err
	}
	var done struct{ Results []json.RawMessage }
	if _, err := c.do(ctx, http.MethodPut, "/v1/txn", body, &done); err != nil {
		return err
	}
	if len(done.Results) != len(keys) {
		return fmt.Errorf("%d of %d keys were stored", len(done.Results), len(keys))
	}
	return nil
}
