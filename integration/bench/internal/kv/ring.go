package kv

import (
	"context"
	"errors"
	"sync/atomic"

	"github.com/chord-plugin/chord-plugin/backend"
)

// Ring is a Go program's handle on the ring: a plugin client or an embedded node.
type Ring interface {
	backend.Backend
	Txn(ctx context.Context, ops []backend.TxnOp) (*backend.TxnResult, error)
}

type ring struct {
	members []Ring
	n       atomic.Uint64
}

// NewRing returns a Store that uses members in round-robin order. Closing the Store closes them.
func NewRing(members ...Ring) Store { return &ring{members: members} }

func (r *ring) next() Ring { return r.members[r.n.Add(1)%uint64(len(r.members))] }

func (r *ring) Get(ctx context.Context, key string) (Entry, error) {
	e, err := r.next().Get(ctx, key, backend.GetOptions{})
	if err != nil || e == nil {
		return Entry{}, err
	}
	return Entry{e.Value, e.ModifyIndex}, nil
}

func (r *ring) Put(ctx context.Context, key string, value []byte) error {
	_, err := r.next().Put(ctx, key, value, backend.PutOptions{})
	return err
}

func (r *ring) Swap(ctx context.Context, key string, value []byte, index uint64) (held bool, now *Entry, err error) {
	_, err = r.next().Put(ctx, key, value, backend.PutOptions{If: backend.IfIndex(index)})
	if backend.CodeOf(err) == backend.Conflict {
		return false, nil, nil
	}
	return err == nil, nil, err
}

func (r *ring) Names(ctx context.Context, prefix string) (int, error) {
	page, err := r.next().List(ctx, backend.ListQuery{Prefix: prefix})
	if err != nil {
		return 0, err
	}
	return len(page.Items), nil
}

func (r *ring) Txn(ctx context.Context, keys []string, value []byte) error {
	var ops []backend.TxnOp
	for _, key := range keys {
		ops = append(ops, backend.TxnOp{Verb: backend.VerbSet, Key: key, Value: value})
	}
	_, err := r.next().Txn(ctx, ops)
	return err
}

func (r *ring) Close() error {
	var errs []error
	for _, m := range r.members {
		if err := m.Close(); backend.CodeOf(err) != backend.NoQuorum { // The whole ring stops, so it loses its quorum.
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}
