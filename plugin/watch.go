package plugin

import (
	"context"

	"github.com/chord-plugin/chord-plugin/backend"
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
	if err := c.require(backend.CanWatch, q.Key); err != nil {
		return 0, err
	}
	if err := c.beginWaiting(q.Key); err != nil {
		return 0, err
	}
	defer c.endWaiting()
	return invoke(ctx, c, reads, q.Key, func(ctx context.Context) (uint64, error) {
		r, err := c.rpc.Watch(ctx, &proto.WatchRequest{Key: []byte(q.Key), Prefix: []byte(q.Prefix), After: q.After})
		return r.GetIndex(), err
	})
}

// beginWaiting counts a call that waits for a change against maxWatches. endWaiting undoes that.
func (c *process) beginWaiting(key string) error {
	if c.watches.Add(1) > maxWatches {
		c.endWaiting()
		return backend.Errorf(backend.NotReady, key, "the limit of %d concurrent watches and waits for changes is reached; cancel some", maxWatches)
	}
	return nil
}

func (c *process) endWaiting() { c.watches.Add(-1) }
