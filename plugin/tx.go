package plugin

import (
	"context"
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/grpc/status"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/plugin/proto"
)

// This file implements interactive transactions: first the plugin's side, then the host's. The type
// transactions holds the plugin's state.

// Begin starts a transaction.
func (s *service) Begin(ctx context.Context, req *proto.BeginRequest) (*proto.BeginReply, error) {
	return withBackend(ctx, s, reads, func(ctx context.Context, b backend.Backend) (*proto.BeginReply, error) {
		t, err := asCapable[backend.Transactional](b, backend.CanTransact, "")
		if err != nil {
			return nil, err
		}
		number, err := s.transactions.begin(ctx, func() (backend.Tx, error) {
			return t.Begin(ctx, backend.TxOptions{ReadOnly: req.GetReadOnly()})
		})
		return &proto.BeginReply{Transaction: number}, err
	})
}

// withTx runs f in a transaction, under the host's deadline.
func withTx[T any](ctx context.Context, s *service, number uint64, f func(context.Context, backend.Tx) (T, error)) (T, error) {
	return useTx(ctx, s, reads, number, false, f)
}

// endTx is like withTx, for a call that ends the transaction.
func endTx[T any](ctx context.Context, s *service, what effect, number uint64, f func(context.Context, backend.Tx) (T, error)) (T, error) {
	return useTx(ctx, s, what, number, true, f)
}

func useTx[T any](ctx context.Context, s *service, what effect, number uint64, end bool, f func(context.Context, backend.Tx) (T, error)) (T, error) {
	return withBackend(ctx, s, what, func(ctx context.Context, _ backend.Backend) (T, error) {
		tx, done, err := s.transactions.use(number, end)
		if err != nil {
			var none T
			return none, err
		}
		defer done()
		return f(ctx, tx)
	})
}

// TxGet reads one key in a transaction.
func (s *service) TxGet(ctx context.Context, req *proto.TxGetRequest) (*proto.GetReply, error) {
	return withTx(ctx, s, req.GetTransaction(), func(ctx context.Context, tx backend.Tx) (*proto.GetReply, error) {
		e, err := tx.Get(ctx, string(req.GetKey()))
		return &proto.GetReply{Entry: entryToProto(e)}, err
	})
}

// TxList sends a listing in a transaction in chunks.
func (s *service) TxList(req *proto.TxListRequest, stream grpc.ServerStreamingServer[proto.ListChunk]) error {
	r, err := withTx(stream.Context(), s, req.GetTransaction(), func(ctx context.Context, tx backend.Tx) (*backend.ListResult, error) {
		return tx.List(ctx, queryFromProto(req.GetQuery()))
	})
	if err != nil {
		return err
	}
	return sendList(stream, req.GetQuery(), r)
}

// TxPut stores a value in a transaction.
func (s *service) TxPut(ctx context.Context, req *proto.TxPutRequest) (*proto.TxPutReply, error) {
	return withTx(ctx, s, req.GetTransaction(), func(ctx context.Context, tx backend.Tx) (*proto.TxPutReply, error) {
		key, value, opts := putFromProto(req.GetPut())
		return &proto.TxPutReply{}, tx.Put(ctx, key, value, opts)
	})
}

// TxDelete removes a key in a transaction.
func (s *service) TxDelete(ctx context.Context, req *proto.TxDeleteRequest) (*proto.DeleteReply, error) {
	return withTx(ctx, s, req.GetTransaction(), func(ctx context.Context, tx backend.Tx) (*proto.DeleteReply, error) {
		key, opts := deleteFromProto(req.GetDelete())
		return &proto.DeleteReply{}, tx.Delete(ctx, key, opts)
	})
}

// Commit commits a transaction.
func (s *service) Commit(ctx context.Context, req *proto.CommitRequest) (*proto.CommitReply, error) {
	return endTx(ctx, s, writes, req.GetTransaction(), func(ctx context.Context, tx backend.Tx) (*proto.CommitReply, error) {
		return &proto.CommitReply{}, tx.Commit(ctx)
	})
}

// Rollback ends a transaction and discards its writes.
func (s *service) Rollback(ctx context.Context, req *proto.RollbackRequest) (*proto.RollbackReply, error) {
	return endTx(ctx, s, reads, req.GetTransaction(), func(ctx context.Context, tx backend.Tx) (*proto.RollbackReply, error) {
		return &proto.RollbackReply{}, tx.Rollback(ctx)
	})
}

// Begin implements Client.Begin.
func (c *process) Begin(ctx context.Context, opts backend.TxOptions) (backend.Tx, error) {
	if err := c.require(backend.CanTransact, ""); err != nil {
		return nil, err
	}
	r, err := invoke(ctx, c, reads, "", func(ctx context.Context) (*proto.BeginReply, error) {
		return c.rpc.Begin(ctx, &proto.BeginRequest{ReadOnly: opts.ReadOnly})
	})
	if err != nil {
		return nil, err
	}
	return &tx{c: c, number: r.GetTransaction(), readOnly: opts.ReadOnly}, nil
}

// A tx is the host's handle for an interactive transaction in the plugin.
type tx struct {
	c        *process
	number   uint64
	readOnly bool
	// done is set once Commit or Rollback has been called.
	done atomic.Bool
	// indeterminate is set when a write was abandoned before the plugin answered. The write may be part of
	// the transaction although the caller was told that it failed, so the transaction must not commit.
	indeterminate atomic.Bool
}

// invokeTx runs one RPC of a transaction.
func invokeTx[T any](ctx context.Context, t *tx, key string, f func(context.Context) (T, error)) (T, error) {
	var none T
	if t.done.Load() {
		return none, errDone(key)
	}
	if t.indeterminate.Load() {
		return none, errIndeterminate(key)
	}
	v, err := invoke(ctx, t.c, reads, key, f)
	return v, t.afterRestart(key, err)
}

// afterRestart converts the error of a transaction that has ended with its process, if the client goes on.
func (t *tx) afterRestart(key string, err error) error {
	if backend.CodeOf(err) != backend.Closed || !t.c.restarts || t.c.closed.Load() {
		return err
	}
	return backend.Errorf(backend.TxnConflict, key, "the plugin has died, and the transaction had no effect; begin a new one: %v", err)
}

// invokeTxWrite is like invokeTx, but marks the transaction indeterminate if the plugin does not answer.
func invokeTxWrite[T any](ctx context.Context, t *tx, key string, f func(context.Context) (T, error)) error {
	_, err := invokeTx(ctx, t, key, func(ctx context.Context) (T, error) {
		v, err := f(ctx)
		if err != nil && decodeError(status.Convert(err)) == nil {
			t.indeterminate.Store(true)
		}
		return v, err
	})
	return err
}

func errDone(key string) error {
	return backend.Errorf(backend.TxnDone, key, "the transaction was committed or rolled back; begin a new one")
}

func errIndeterminate(key string) error {
	return backend.Errorf(backend.TxnConflict, key, "an earlier write of the transaction was abandoned before the plugin answered, so its writes are unknown; begin a new transaction")
}

// Get, List, Put, Delete, Commit and Rollback implement backend.Tx.
func (t *tx) Get(ctx context.Context, key string) (*backend.Entry, error) {
	return invokeTx(ctx, t, key, func(ctx context.Context) (*backend.Entry, error) {
		r, err := t.c.rpc.TxGet(ctx, &proto.TxGetRequest{Transaction: t.number, Key: []byte(key)})
		return entryFromProto(r.GetEntry()), err
	})
}

func (t *tx) List(ctx context.Context, q backend.ListQuery) (*backend.ListResult, error) {
	return invokeTx(ctx, t, "", func(ctx context.Context) (*backend.ListResult, error) {
		stream, err := t.c.rpc.TxList(ctx, &proto.TxListRequest{Transaction: t.number, Query: queryToProto(q)})
		if err != nil {
			return nil, err
		}
		return receiveList(stream, q)
	})
}

func (t *tx) Put(ctx context.Context, key string, value []byte, opts backend.PutOptions) error {
	if err := t.c.limits.CheckTxPut(key, value, opts); err != nil {
		return err
	}
	if err := t.c.checkWriteOptions(key, opts.ExpiresAfter, opts.Fence); err != nil {
		return err
	}
	return invokeTxWrite(ctx, t, key, func(ctx context.Context) (*proto.TxPutReply, error) {
		return t.c.rpc.TxPut(ctx, &proto.TxPutRequest{Transaction: t.number, Put: putToProto(key, value, opts)})
	})
}

func (t *tx) Delete(ctx context.Context, key string, opts backend.DeleteOptions) error {
	if err := t.c.limits.CheckTxDelete(key, opts); err != nil {
		return err
	}
	if err := t.c.checkWriteOptions(key, 0, opts.Fence); err != nil {
		return err
	}
	return invokeTxWrite(ctx, t, key, func(ctx context.Context) (*proto.DeleteReply, error) {
		return t.c.rpc.TxDelete(ctx, &proto.TxDeleteRequest{Transaction: t.number, Delete: deleteToProto(key, opts)})
	})
}

func (t *tx) Commit(ctx context.Context) error {
	if t.done.Swap(true) {
		return errDone("")
	}
	if t.indeterminate.Load() {
		t.abandon()
		return errIndeterminate("")
	}
	return t.end(ctx, effect(!t.readOnly), func(ctx context.Context) error {
		_, err := t.c.rpc.Commit(ctx, &proto.CommitRequest{Transaction: t.number})
		return err
	})
}

func (t *tx) Rollback(ctx context.Context) error {
	if t.done.Swap(true) {
		return errDone("")
	}
	return t.end(ctx, reads, t.rollback)
}

func (t *tx) rollback(ctx context.Context) error {
	_, err := t.c.rpc.Rollback(ctx, &proto.RollbackRequest{Transaction: t.number})
	return err
}

// end runs the RPC that ends the transaction. If the RPC is never sent, end still tells the plugin to
// discard the transaction.
func (t *tx) end(ctx context.Context, what effect, f func(context.Context) error) error {
	sent := false
	_, err := invoke(ctx, t.c, what, "", func(ctx context.Context) (struct{}, error) {
		sent = true
		return struct{}{}, f(ctx)
	})
	if !sent {
		t.abandon()
	}
	return t.afterRestart("", err)
}

// abandon discards a transaction that can no longer be used. If the request does not reach the plugin, the
// plugin discards the transaction after idleTimeout.
func (t *tx) abandon() {
	ctx, cancel := context.WithTimeout(context.Background(), answerGrace)
	defer cancel()
	_, _ = invoke(ctx, t.c, reads, "", func(ctx context.Context) (struct{}, error) { return struct{}{}, t.rollback(ctx) })
}
