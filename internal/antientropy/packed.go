package antientropy

import (
	"encoding/binary"
	"errors"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// A packed note is the length of its key in 4 bytes, Time and Node in 8 each, all big-endian, 1 or 0
// for Live, and the key.
const packedHead = 4 + 8 + 8 + 1

var errPacked = errors.New("packed notes are malformed")

// Pack writes notes one after the other.
func Pack(notes []Note) []byte {
	size := len(notes) * packedHead
	for i := range notes {
		size += len(notes[i].Key)
	}
	b := make([]byte, 0, size)
	for _, n := range notes {
		b = binary.BigEndian.AppendUint32(b, uint32(len(n.Key)))
		b = binary.BigEndian.AppendUint64(b, n.Time)
		b = binary.BigEndian.AppendUint64(b, uint64(n.Node))
		live := byte(0)
		if n.Live {
			live = 1
		}
		b = append(append(b, live), n.Key...)
	}
	return b
}

// Unpack reads what Pack wrote. It keeps nothing of b.
func Unpack(b []byte) (notes []Note, err error) {
	for len(b) > 0 {
		if len(b) < packedHead || b[20] > 1 || uint64(binary.BigEndian.Uint32(b)) > uint64(len(b)-packedHead) {
			return nil, errPacked
		}
		end := packedHead + int(binary.BigEndian.Uint32(b))
		notes = append(notes, Note{
			Key: string(b[packedHead:end]), Time: binary.BigEndian.Uint64(b[4:]), Node: ring.Node(binary.BigEndian.Uint64(b[12:])), Live: b[20] == 1,
		})
		b = b[end:]
	}
	return notes, nil
}
