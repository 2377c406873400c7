package hostsim

import (
	"context"
	"strings"
	"sync"

	"github.com/chord-plugin/chord-plugin/backend"
)

// A witness stands in front of the storage, and judges each write as it lands. The history shows a former holder's
// write only if a client reads it, and only if it is out of order.
type witness struct {
	Storage
	w *world

	mu sync.Mutex
	// terms holds the term in which the lock was last acquired for each server. A paused host learns of it late, so
	// it cannot number its terms itself. newest is the highest term that a host has begun.
	terms  map[string]int64
	newest int64
}

// beginTerm returns the term of a host that has just been granted the lock.
func (s *witness) beginTerm(name string) int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.newest = max(s.newest, s.terms[name])
	return s.terms[name]
}

// landed judges the operations of a call that has succeeded.
func (s *witness) landed(ops ...backend.TxnOp) {
	s.mu.Lock()
	defer s.mu.Unlock()
	c := s.w.Cluster
	for _, op := range ops {
		switch {
		case op.Verb == backend.VerbLock:
			s.terms[string(op.Value)] = c.terms.Add(1)
		case len(op.Value) > 0 && strings.HasPrefix(op.Key, s.w.prefix+dataPrefix):
			c.mu.Lock()
			w := c.history.writes[idOf(&backend.Entry{Value: op.Value})]
			c.mu.Unlock()
			if w.term < s.newest {
				c.failf("safety", "%v is from term %d, and has landed in term %d", w, w.term, s.newest)
			}
		}
	}
}

func (s *witness) Put(ctx context.Context, key string, value []byte, opts backend.PutOptions) (uint64, error) {
	index, err := s.Storage.Put(ctx, key, value, opts)
	if err == nil {
		s.landed(backend.TxnOp{Verb: backend.VerbSet, Key: key, Value: value})
	}
	return index, err
}

func (s *witness) Txn(ctx context.Context, ops []backend.TxnOp) (*backend.TxnResult, error) {
	r, err := s.Storage.Txn(ctx, ops)
	if err == nil {
		s.landed(ops...)
	}
	return r, err
}

func (s *witness) Begin(ctx context.Context, opts backend.TxOptions) (backend.Tx, error) {
	tx, err := s.Storage.Begin(ctx, opts)
	if err != nil {
		return nil, err
	}
	return &witnessTx{Tx: tx, s: s}, nil
}

type witnessTx struct {
	backend.Tx
	s    *witness
	puts []backend.TxnOp
}

func (t *witnessTx) Put(ctx context.Context, key string, value []byte, opts backend.PutOptions) error {
	t.puts = append(t.puts, backend.TxnOp{Verb: backend.VerbSet, Key: key, Value: value})
	return t.Tx.Put(ctx, key, value, opts)
}

func (t *witnessTx) Commit(ctx context.Context) error {
	err := t.Tx.Commit(ctx)
	if err == nil {
		t.s.landed(t.puts...)
	}
	return err
}
