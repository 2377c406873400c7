package kv

import (
	"context"
	"fmt"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

type etcd struct{ *clientv3.Client }

// NewEtcd returns a Store that uses etcd's own gRPC client, which balances requests over the members in
// round-robin order.
func NewEtcd(addrs []string) (Store, error) {
	c, err := clientv3.New(clientv3.Config{Endpoints: addrs, Logger: zap.NewNop()})
	if err != nil {
		return nil, fmt.Errorf("connect to etcd: %w", err)
	}
	return etcd{c}, nil
}

func (e etcd) Get(ctx context.Context, key string) (Entry, error) {
	got, err := e.Client.Get(ctx, key)
	if err != nil || len(got.Kvs) == 0 {
		return Entry{}, err
	}
	return Entry{got.Kvs[0].Value, uint64(got.Kvs[0].ModRevision)}, nil
}

func (e etcd) Put(ctx context.Context, key string, value []byte) error {
	_, err := e.Client.Put(ctx, key, string(value))
	return err
}

func (e etcd) Swap(ctx context.Context, key string, value []byte, index uint64) (held bool, now *Entry, err error) {
	done, err := e.Client.Txn(ctx).If(clientv3.Compare(clientv3.ModRevision(key), "=", int64(index))).
		Then(clientv3.OpPut(key, string(value))).Else(clientv3.OpGet(key)).Commit()
	if err != nil || done.Succeeded {
		return err == nil, nil, err
	}
	now = &Entry{}
	if there := done.Responses[0].GetResponseRange().Kvs; len(there) > 0 {
		*now = Entry{there[0].Value, uint64(there[0].ModRevision)}
	}
	return false, now, nil
}

func (e etcd) Names(ctx context.Context, prefix string) (int, error) {
	got, err := e.Client.Get(ctx, prefix, clientv3.WithPrefix(), clientv3.WithKeysOnly())
	if err != nil {
		return 0, err
	}
	return len(got.Kvs), nil
}

func (e etcd) Txn(ctx context.Context, keys []string, value []byte) error {
	var puts []clientv3.Op
	for _, key := range keys {
		puts = append(puts, clientv3.OpPut(key, string(value)))
	}
	_, err := e.Client.Txn(ctx).Then(puts...).Commit()
	return err
}
