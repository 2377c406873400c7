package kv

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// gateway is a client for etcd's JSON gateway, which encodes numbers as strings and bytes as base64.
type gateway struct {
	*httpClient
	roundRobin
}

// NewEtcdHTTP returns a Store that uses etcd's JSON gateway. Like etcd's own client, it uses the members in
// round-robin order.
func NewEtcdHTTP(addrs []string) Store { return &gateway{newHTTPClient(), roundRobin{addrs: addrs}} }

type rangeResponse struct {
	Kvs []struct {
		Value       []byte `json:"value"`
		ModRevision uint64 `json:"mod_revision,string"`
	} `json:"kvs"`
}

func (f *rangeResponse) entry() Entry {
	if len(f.Kvs) == 0 {
		return Entry{}
	}
	return Entry{f.Kvs[0].Value, f.Kvs[0].ModRevision}
}

type object map[string]any

func (g *gateway) do(ctx context.Context, path string, request object, out any) error {
	body, err := json.Marshal(request)
	if err != nil {
		return err
	}
	addr, _ := g.next(ctx) // round-robin routing never fails
	missing, err := g.call(ctx, http.MethodPost, "http://"+addr+"/v3/"+path, body, out)
	if missing {
		return fmt.Errorf("%s has no /v3/%s", addr, path)
	}
	return err
}

func (g *gateway) Get(ctx context.Context, key string) (Entry, error) {
	var f rangeResponse
	err := g.do(ctx, "kv/range", object{"key": []byte(key)}, &f)
	return f.entry(), err
}

func (g *gateway) Put(ctx context.Context, key string, value []byte) error {
	return g.do(ctx, "kv/put", object{"key": []byte(key), "value": value}, &struct{}{})
}

func (g *gateway) Swap(ctx context.Context, key string, value []byte, index uint64) (held bool, now *Entry, err error) {
	var done struct {
		Succeeded bool
		Responses []struct {
			Range rangeResponse `json:"response_range"`
		}
	}
	err = g.do(ctx, "kv/txn", object{
		"compare": []object{{"key": []byte(key), "target": "MOD", "result": "EQUAL", "mod_revision": fmt.Sprint(index)}},
		"success": []object{{"request_put": object{"key": []byte(key), "value": value}}},
		"failure": []object{{"request_range": object{"key": []byte(key)}}},
	}, &done)
	if err != nil || done.Succeeded {
		return done.Succeeded, nil, err
	}
	if len(done.Responses) != 1 {
		return false, nil, fmt.Errorf("failed swap of %q has %d responses, want 1", key, len(done.Responses))
	}
	there := done.Responses[0].Range.entry()
	return false, &there, nil
}

func (g *gateway) Names(ctx context.Context, prefix string) (int, error) {
	var f struct {
		Kvs []struct {
			Key []byte `json:"key"`
		} `json:"kvs"`
	}
	err := g.do(ctx, "kv/range", object{
		"key": []byte(prefix), "range_end": []byte(clientv3.GetPrefixRangeEnd(prefix)), "keys_only": true,
	}, &f)
	return len(f.Kvs), err
}

func (g *gateway) Txn(ctx context.Context, keys []string, value []byte) error {
	var puts []object
	for _, key := range keys {
		puts = append(puts, object{"request_put": object{"key": []byte(key), "value": value}})
	}
	return g.do(ctx, "kv/txn", object{"success": puts}, &struct{}{})
}
