package extension

import (
	"context"

	"github.com/chord-plugin/chord-plugin/backend"
)

// A BoundedTransactional can limit what a one-shot transaction reads.
type BoundedTransactional interface {
	// TxnWithin is like backend.Transactional.Txn, but fails with TooLarge and changes nothing if a get-tree would
	// read more than treeBytes bytes of names and values. It may also fail for a smaller tree, because deleted
	// keys and the backend's own overhead may count. Zero means no bound.
	TxnWithin(ctx context.Context, ops []backend.TxnOp, treeBytes int) (*backend.TxnResult, error)
}

// SpaceChecker is a backend whose transactions store a second copy of the values that they delete until
// they commit. A caller that does not need atomicity consults it before deleting a tree.
type SpaceChecker interface {
	// HasRoomToRewrite reports false if a disk is full and the values under prefix are so large that
	// deleting them key by key frees space sooner. The result is advisory: the transaction is safe either
	// way.
	HasRoomToRewrite(ctx context.Context, prefix string) (bool, error)
}
