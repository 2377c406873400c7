package chord

import (
	"context"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/locking"
)

// keeper makes an Instance a backend.Locker. It also provides the Instance's backend.Sessions, because it
// must see every renewal.
type keeper = locking.Keeper

// lockStore is the locking.Store below the keeper. It forwards session calls to the current node.
type lockStore struct{ *Instance }

var _ locking.Store = lockStore{}

func (u lockStore) CreateSession(ctx context.Context, opts backend.SessionOptions) (*backend.Session, error) {
	return withWritingNode(ctx, u.Instance, func(ctx context.Context, n *Node) (*backend.Session, error) { return n.CreateSession(ctx, opts) })
}

func (u lockStore) RenewSession(ctx context.Context, id string) (*backend.Session, error) {
	if err := u.admitWrite(ctx); err != nil {
		return nil, err
	}
	return withNode(ctx, u.Instance, func(n *Node) (*backend.Session, error) { return n.RenewSession(ctx, id) })
}

func (u lockStore) DestroySession(ctx context.Context, id string) error {
	_, err := withNode(ctx, u.Instance, func(n *Node) (struct{}, error) { return struct{}{}, n.DestroySession(ctx, id) })
	return err
}

func (u lockStore) Session(ctx context.Context, id string) (*backend.Session, error) {
	return withNode(ctx, u.Instance, func(n *Node) (*backend.Session, error) { return n.Session(ctx, id) })
}

func (u lockStore) Sessions(ctx context.Context) ([]*backend.Session, error) {
	return withNode(ctx, u.Instance, func(n *Node) ([]*backend.Session, error) { return n.Sessions(ctx) })
}

// CreateLasting creates a session with an arbitrary lifetime; see [Node.CreateLasting].
func (i *Instance) CreateLasting(ctx context.Context, opts backend.SessionOptions, lasts time.Duration) (*backend.Session, error) {
	return withWritingNode(ctx, i, func(ctx context.Context, n *Node) (*backend.Session, error) { return n.CreateLasting(ctx, opts, lasts) })
}
