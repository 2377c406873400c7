package plugin

import (
	"cmp"
	"errors"
	"slices"
	"strings"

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
		Bytes:     int64(q.Bytes),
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
		Bytes:     int(p.GetBytes()),
		Values:    p.GetValues(),
	}
}

// sendList sends a listing in chunks.
func sendList(stream grpc.ServerStreamingServer[proto.ListChunk], req *proto.ListRequest, r *backend.ListResult) error {
	encode := itemsToProto
	if req.GetPacked() && !req.GetValues() {
		encode = packNames
	}
	size := func(it *backend.ListItem) int { return len(it.Name) + itemOverhead + entrySize(it.Entry) }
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

// packNames is like itemsToProto, but avoids allocating a message for each name.
func packNames(items []backend.ListItem) *proto.ListChunk {
	common, size := "", 0
	for i := range items {
		name := items[i].Name
		if size += len(name); i == 0 {
			common = name
		}
		for !strings.HasPrefix(name, common) {
			common = common[:min(len(common)-1, len(name))]
		}
	}
	chunk := &proto.ListChunk{Common: []byte(common), Names: make([]byte, 0, size-len(items)*len(common)), Lengths: make([]uint32, len(items))}
	for i := range items {
		rest := items[i].Name[len(common):]
		chunk.Names = append(chunk.Names, rest...)
		chunk.Lengths[i] = uint32(len(rest)) << 1
		if items[i].Folded {
			chunk.Lengths[i] |= 1
		}
	}
	return chunk
}

var errPacked = errors.New("plugin: the packed names of a listing do not match their lengths")

// unpackNames appends the packed names of a chunk to items.
func unpackNames(items []backend.ListItem, chunk *proto.ListChunk) ([]backend.ListItem, error) {
	common, rests, lengths := chunk.GetCommon(), chunk.GetNames(), chunk.GetLengths()
	size := int64(len(common))*int64(len(lengths)) + int64(len(rests))
	if size > maxMessageSize {
		return nil, errPacked
	}
	var names strings.Builder
	names.Grow(int(size))
	items = slices.Grow(items, len(lengths))
	for _, length := range lengths {
		n, from := int(length>>1), names.Len()
		if n > len(rests) {
			return nil, errPacked
		}
		names.Write(common)
		names.Write(rests[:n])
		items, rests = append(items, backend.ListItem{Name: names.String()[from:], Folded: length&1 == 1}), rests[n:]
	}
	if len(rests) > 0 {
		return nil, errPacked
	}
	return items, nil
}

// receiveList assembles a listing from its chunks. It discards what exceeds q.Bytes, which not every plugin honors.
func receiveList(stream grpc.ServerStreamingClient[proto.ListChunk], q backend.ListQuery) (*backend.ListResult, error) {
	r := &backend.ListResult{}
	var malformed error
	err := receiveChunks(stream.Recv, func(chunk *proto.ListChunk) {
		r.Index = chunk.GetIndex()
		if r.More { // The result was truncated.
			return
		}
		if malformed == nil {
			r.Items, malformed = unpackNames(r.Items, chunk)
		}
		for _, it := range chunk.GetItems() {
			r.Items = append(r.Items, backend.ListItem{Name: string(it.GetName()), Folded: it.GetFolded(), Entry: entryFromProto(it.GetEntry())})
		}
		r.More = chunk.GetMore()
		r.Truncate(q.Bytes)
	})
	if err := cmp.Or(err, malformed); err != nil {
		return nil, err
	}
	return r, nil
}
