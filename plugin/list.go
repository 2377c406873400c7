package plugin

import (
	"cmp"
	"errors"
	"slices"

	"google.golang.org/grpc"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/plugin/proto"
)

func queryToProto(q backend.ListQuery) *proto.ListRequest {
	return &proto.ListRequest{
		Prefix:    []byte(q.Prefix),
		Separator: []byte(q.Separator),
		After:     []byte(q.After),
		Limit:     int64(q.Limit),
		Values:    q.Values,
		Packed:    true,
	}
}

func queryFromProto(p *proto.ListRequest) backend.ListQuery {
	return backend.ListQuery{
		Prefix:    string(p.GetPrefix()),
		Separator: string(p.GetSeparator()),
		After:     string(p.GetAfter()),
		Limit:     int(p.GetLimit()),
		Values:    p.GetValues(),
	}
}

// sendList sends a listing in chunks.
func sendList(stream grpc.ServerStreamingServer[proto.ListChunk], req *proto.ListRequest, r *backend.ListResult) error {
	encode := itemsToProto
	if req.GetPacked() && !req.GetValues() {
		encode = packNames
	}
	size := func(it *backend.ListItem) int { return len(it.Name) + itemRoom + sizeOf(it.Entry) }
	return sendChunks(r.Items, size, func(items []backend.ListItem, last bool) error {
		chunk := encode(items)
		if last {
			chunk.Last, chunk.More, chunk.Index = true, r.More, r.Index
		}
		return stream.Send(chunk)
	})
}

func itemsToProto(items []backend.ListItem) *proto.ListChunk {
	chunk := &proto.ListChunk{Items: make([]*proto.ListItem, len(items))}
	for i, it := range items {
		chunk.Items[i] = &proto.ListItem{Name: []byte(it.Name), Folded: it.Folded, Entry: entryToProto(it.Entry)}
	}
	return chunk
}

// packNames is itemsToProto without a message for each name.
func packNames(items []backend.ListItem) *proto.ListChunk {
	all := backend.ListResult{Items: items}
	chunk := &proto.ListChunk{Names: make([]byte, 0, all.Size()), Lengths: make([]uint32, len(items))}
	for i, it := range items {
		chunk.Names = append(chunk.Names, it.Name...)
		chunk.Lengths[i] = uint32(len(it.Name)) << 1
		if it.Folded {
			chunk.Lengths[i] |= 1
		}
	}
	return chunk
}

var errPacked = errors.New("plugin: the names of a listing do not have the lengths that came with them")

// unpackNames appends the packed names of a chunk to items.
func unpackNames(items []backend.ListItem, chunk *proto.ListChunk) ([]backend.ListItem, error) {
	names := string(chunk.GetNames())
	items = slices.Grow(items, len(chunk.GetLengths()))
	for _, length := range chunk.GetLengths() {
		n := int(length >> 1)
		if n > len(names) {
			return nil, errPacked
		}
		items, names = append(items, backend.ListItem{Name: names[:n], Folded: length&1 == 1}), names[n:]
	}
	if names != "" {
		return nil, errPacked
	}
	return items, nil
}

// receiveList puts a listing together from its chunks.
func receiveList(stream grpc.ServerStreamingClient[proto.ListChunk], err error) (*backend.ListResult, error) {
	if err != nil {
		return nil, err
	}
	r := &backend.ListResult{}
	var malformed error
	err = receiveChunks(stream.Recv, func(chunk *proto.ListChunk) {
		if malformed == nil {
			r.Items, malformed = unpackNames(r.Items, chunk)
		}
		for _, it := range chunk.GetItems() {
			r.Items = append(r.Items, backend.ListItem{Name: string(it.GetName()), Folded: it.GetFolded(), Entry: entryFromProto(it.GetEntry())})
		}
		r.More, r.Index = chunk.GetMore(), chunk.GetIndex()
	})
	if err := cmp.Or(err, malformed); err != nil {
		return nil, err
	}
	return r, nil
}
