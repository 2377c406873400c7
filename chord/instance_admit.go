package chord

import (
	"context"
	"slices"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/base/ringkeys"
)

// admitWrite asks Config.AdmitWrite.
func (i *Instance) admitWrite(ctx context.Context) error {
	if i.admit == nil {
		return nil
	}
	return i.admit(ctx)
}

// admitRead asks Config.AdmitRead.
func (i *Instance) admitRead(ctx context.Context) error {
	if i.admitReader == nil {
		return nil
	}
	return i.admitReader(ctx)
}

// withBoundNode is withTermNode for a host's requests. It admits one after the wait for a ring, which may be long.
func withBoundNode[R any](ctx context.Context, i *Instance, f func(context.Context, *Node) (R, error)) (R, error) {
	return withTermNode(ctx, i, func(ctx context.Context, n *Node) (none R, _ error) {
		if err := i.admitRead(ctx); err != nil {
			return none, err
		}
		return f(ctx, n)
	})
}

// withKeyNode is withBoundNode for a read of one key. An active server's lock is always admitted, because that server answers
// from its cache until it sees that the lock is lost.
func withKeyNode[R any](ctx context.Context, i *Instance, key string, f func(context.Context, *Node) (R, error)) (R, error) {
	if ringkeys.IsHostLock(key) {
		return withTermNode(ctx, i, f)
	}
	return withBoundNode(ctx, i, f)
}

// withWritingNode is withBoundNode for a host's request that changes the ring.
func withWritingNode[R any](ctx context.Context, i *Instance, f func(context.Context, *Node) (R, error)) (none R, _ error) {
	if err := i.admitWrite(ctx); err != nil {
		return none, err
	}
	return withBoundNode(ctx, i, f)
}

// withTxnNode is withWritingNode or withBoundNode, depending on the operations of a transaction.
func withTxnNode(
	ctx context.Context, i *Instance, ops []backend.TxnOp, f func(context.Context, *Node) (*backend.TxnResult, error),
) (*backend.TxnResult, error) {
	if slices.ContainsFunc(ops, mayWrite) {
		return withWritingNode(ctx, i, f)
	}
	return withBoundNode(ctx, i, f)
}

func mayWrite(op backend.TxnOp) bool {
	switch op.Verb {
	case backend.VerbGet, backend.VerbGetOrEmpty, backend.VerbGetTree,
		backend.VerbCheckIndex, backend.VerbCheckNotExists, backend.VerbCheckSession:
		return false
	}
	return true
}

// An admittedTx is a transaction that may write. It is admitted when it commits, which can be minutes after its start.
type admittedTx struct {
	backend.Tx
	instance *Instance
}

func (t admittedTx) Commit(ctx context.Context) error {
	if err := t.instance.admitWrite(ctx); err != nil {
		_ = t.Tx.Rollback(ctx) // A failed commit ends the transaction too.
		return err
	}
	return t.Tx.Commit(ctx)
}
