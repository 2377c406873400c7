package antientropy

import (
	"encoding/binary"
	"errors"
	"slices"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// A packed note consists of the length of its key (4 bytes), Time and Node (8 bytes each), all big-endian,
// then 1 or 0 for Live, and then the key.
const packedHead = 4 + 8 + 8 + 1

var errPacked = errors.New("packed notes are malformed")

// AppendNote appends the packed note for a key. It does not retain key.
func AppendNote(b, key []byte, accepted register.Ballot, live bool) []byte {
	b = binary.BigEndian.AppendUint32(b, uint32(len(key)))
	b = binary.BigEndian.AppendUint64(b, accepted.Time)
	b = binary.BigEndian.AppendUint64(b, uint64(accepted.Node))
	if b = append(b, 0); live {
		b[len(b)-1] = 1
	}
	return append(b, key...)
}

// Unpack decodes packed notes. sizeHint estimates their number. Unpack does not retain b. The keys are
// substrings of a single string, so a caller that keeps one for long should clone it.
func Unpack(b []byte, sizeHint int) (notes []Note, err error) {
	notes = slices.Grow(notes, max(min(sizeHint, len(b)/packedHead), 0))
	for all := string(b); len(b) > 0; {
		if len(b) < packedHead || b[20] > 1 || uint64(binary.BigEndian.Uint32(b)) > uint64(len(b)-packedHead) {
			return nil, errPacked
		}
		end := packedHead + int(binary.BigEndian.Uint32(b))
		notes = append(notes, Note{
			Key: all[packedHead:end], Time: binary.BigEndian.Uint64(b[4:]), Node: ring.Node(binary.BigEndian.Uint64(b[12:])), Live: b[20] == 1,
		})
		b, all = b[end:], all[end:]
	}
	return notes, nil
}
