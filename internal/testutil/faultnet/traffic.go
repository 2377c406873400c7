package faultnet

import "encoding/binary"

// An unencrypted mesh connection carries meshMagic in each direction, and then frames that start with
// their length.
const (
	meshMagic        = "\x00chord1\n"
	frameLengthBytes = 4
)

// Traffic returns how much the members have sent each other over the mesh so far. Unlike the members' metrics,
// which lag by up to a second, the counts are current. The messages of a mesh with TLS are not counted.
func (n *Network) Traffic() (messages, bytes int64) { return n.messages.Load(), n.bytes.Load() }

// frameCounter finds the frames in one direction of a connection.
type frameCounter struct {
	header  []byte // the part of the magic or of a length that has arrived
	body    int    // the bytes that remain of the current frame
	started bool   // the magic has arrived
	opaque  bool   // the stream started with something else
}

// count returns the number of frames that start in the next part of the stream.
func (f *frameCounter) count(data []byte) (frames int64) {
	for len(data) > 0 && !f.opaque {
		if f.body > 0 {
			skipped := min(f.body, len(data))
			f.body -= skipped
			data = data[skipped:]
			continue
		}
		f.header = append(f.header, data[0])
		data = data[1:]
		switch {
		case !f.started && len(f.header) == len(meshMagic):
			f.started = true
			f.opaque = string(f.header) != meshMagic
			f.header = f.header[:0]
		case f.started && len(f.header) == frameLengthBytes:
			f.body = int(binary.BigEndian.Uint32(f.header))
			f.header = f.header[:0]
			frames++
		}
	}
	return frames
}
