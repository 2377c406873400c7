package plugin

import (
	"context"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/admission"
	"github.com/chord-plugin/chord-plugin/plugin/proto"
)

// Watch waits for a change.
func (s *service) Watch(ctx context.Context, req *proto.WatchRequest) (*proto.WatchReply, error) {
	return withBackend(ctx, s, reads, func(ctx context.Context, b backend.Backend) (*proto.WatchReply, error) {
		w, err := asCapable[backend.Watcher](b, backend.CanWatch, string(req.GetKey()))
		if err != nil {
			return nil, err
		}
		index, err := w.Watch(ctx, backend.WatchQuery{Key: string(req.GetKey()), Prefix: string(req.GetPrefix()), After: req.GetAfter()})
		return &proto.WatchReply{Index: index}, err
	})
}

// Watch implements Client.Watch.
func (c *process) Watch(ctx context.Context, q backend.WatchQuery) (uint64, error) {
	return c.watch(ctx, q, maxWatches)
}

// Watch is the watch of a lock.
func (r remote) Watch(ctx context.Context, q backend.WatchQuery) (uint64, error) {
	return r.watch(ctx, q, admission.MaxLockWaits)
}

// watch waits for a change, unless limit calls are already waiting.
func (c *process) watch(ctx context.Context, q backend.WatchQuery, limit int) (uint64, error) {
	if err := c.require(backend.CanWatch, q.Key); err != nil {
		return 0, err
	}
	if err := c.watches.Enter(q.Key, limit); err != nil {
		return 0, err
	}
	defer c.watches.Leave()
	return invoke(ctx, c, reads, q.Key, func(ctx context.Context) (uint64, error) {
		r, err := c.rpc.Watch(ctx, &proto.WatchRequest{Key: []byte(q.Key), Prefix: []byte(q.Prefix), After: q.After})
		return r.GetIndex(), err
	})
}
