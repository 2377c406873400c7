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
	// last holds the last change of each key of the history.
	last map[string]landing
}

// A landing has replaced the ID in a key during a term.
type landing struct {
	from, to int
	term     int64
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
		case !strings.HasPrefix(op.Key, s.w.prefix+dataPrefix):
		case len(op.Value) > 0, op.Verb == backend.VerbDelete, op.Verb == backend.VerbDeleteCAS:
			s.changed(op.Key, idOf(&backend.Entry{Value: op.Value}))
		}
	}
}

// changed judges the new ID of a key. One from an earlier term may return only to undo the last change, and only in the
// term that made it. The history judges whether that change had been acknowledged. The caller holds s.mu.
func (s *witness) changed(key string, id int) {
	c, last := s.w.Cluster, s.last[key]
	s.last[key] = landing{from: last.to, to: id, term: s.newest}
	reverts := id == last.from && last.term == s.newest
	if id == absent {
		return
	}
	c.mu.Lock()
	w := c.history.writes[id]
	if reverts && id < last.to {
		c.history.writes[last.to].reverted = true
	}
	c.mu.Unlock()
	if w.term < s.newest && !reverts {
		c.failf("safety", "%v is from term %d, and has landed in term %d", w, w.term, s.newest)
	}
}

func (s *witness) Put(ctx context.Context, key string, value []byte, opts backend.PutOptions) (uint64, error) {
	index, err := s.Storage.Put(ctx, key, value, opts)
	if err == nil {
		s.landed(backend.TxnOp{Verb: backend.VerbSet, Key: key, Value: value})
	}
	return index, err
}

func (s *witness) Delete(ctx context.Context, key string, opts backend.DeleteOptions) error {
	err := s.Storage.Delete(ctx, key, opts)
	if err == nil {
		s.landed(backend.TxnOp{Verb: backend.VerbDelete, Key: key})
	}
	return err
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
	s      *witness
	writes []backend.TxnOp
}

func (t *witnessTx) Put(ctx context.Context, key string, value []byte, opts backend.PutOptions) error {
	t.writes = append(t.writes, backend.TxnOp{Verb: backend.VerbSet, Key: key, Value: value})
	return t.Tx.Put(ctx, key, value, opts)
}

func (t *witnessTx) Delete(ctx context.Context, key string, opts backend.DeleteOptions) error {
	t.writes = append(t.writes, backend.TxnOp{Verb: backend.VerbDelete, Key: key})
	return t.Tx.Delete(ctx, key, opts)
}

func (t *witnessTx) Commit(ctx context.Context) error {
	err := t.Tx.Commit(ctx)
	if err == nil {
		t.s.landed(t.writes...)
	}
	return err
}
