package plugin

import (
	"context"
	"errors"
	"time"

	"google.golang.org/grpc"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/plugin/proto"
)

// Changes sends the keys that changed since a cursor, in chunks.
func (s *service) Changes(req *proto.ChangesRequest, stream grpc.ServerStreamingServer[proto.ChangesChunk]) error {
	q := backend.ChangesQuery{Prefix: string(req.GetPrefix()), Cursor: backend.Cursor(req.GetCursor()), Wait: time.Duration(req.GetWaitNs())}
	q.Entries = req.GetEntries()
	r, err := withBackend(stream.Context(), s, reads, func(ctx context.Context, b backend.Backend) (*backend.ChangesResult, error) {
		feed, err := asCapable[backend.ChangeFeed](b, backend.CanReportChanges, q.Prefix)
		if err != nil {
			return nil, err
		}
		return feed.Changes(ctx, q)
	})
	if err != nil {
		return err
	}
	size := func(key *string) int { return len(*key) + itemOverhead + entrySize(r.Entries[*key]) }
	return sendChunks(r.Keys, size, func(keys []string, last bool) error {
		chunk := &proto.ChangesChunk{Keys: make([][]byte, len(keys))}
		for i, key := range keys {
			chunk.Keys[i] = []byte(key)
			if e, known := r.Entries[key]; known {
				chunk.Entries = append(chunk.Entries, &proto.ListItem{Name: chunk.Keys[i], Entry: entryToProto(e)})
			}
		}
		if last {
			chunk.Last, chunk.Cursor, chunk.More = true, []byte(r.Cursor), r.More
		}
		return stream.Send(chunk)
	})
}

// Changes implements Client.Changes.
func (c *process) Changes(ctx context.Context, q backend.ChangesQuery) (*backend.ChangesResult, error) {
	if err := c.require(backend.CanReportChanges, q.Prefix); err != nil {
		return nil, err
	}
	if err := c.limits.CheckChanges(q); err != nil {
		return nil, err
	}
	if q.Wait > 0 && q.Cursor != "" {
		if err := c.watches.Enter(q.Prefix, maxWatches); err != nil {
			return nil, err
		}
		defer c.watches.Leave()
	}
	return invoke(ctx, c, reads, q.Prefix, func(ctx context.Context) (*backend.ChangesResult, error) {
		req := &proto.ChangesRequest{Prefix: []byte(q.Prefix), Cursor: []byte(q.Cursor), WaitNs: int64(q.Wait), Entries: q.Entries}
		return receiveChanges(c.feed.Changes(ctx, req))
	})
}

// errNoCursor rejects a result without a cursor. A caller that passed the empty cursor on would start over,
// and miss changes without noticing.
var errNoCursor = errors.New("plugin: the changed keys came without a cursor")

// receiveChanges assembles the result of Changes from its chunks.
func receiveChanges(stream grpc.ServerStreamingClient[proto.ChangesChunk], err error) (*backend.ChangesResult, error) {
	if err != nil {
		return nil, err
	}
	r := &backend.ChangesResult{}
	err = receiveChunks(stream.Recv, func(chunk *proto.ChangesChunk) {
		for _, key := range chunk.GetKeys() {
			r.Keys = append(r.Keys, string(key))
		}
		for _, item := range chunk.GetEntries() {
			if r.Entries == nil {
				r.Entries = map[string]*backend.Entry{}
			}
			r.Entries[string(item.GetName())] = entryFromProto(item.GetEntry())
		}
		r.Cursor, r.More = backend.Cursor(chunk.GetCursor()), chunk.GetMore()
	})
	switch {
	case err != nil:
		return nil, err
	case r.Cursor == "":
		return nil, errNoCursor
	}
	return r, nil
}
