package cut

import (
	"encoding/binary"
	"errors"
	"math"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// PageRequest asks a member for a page of its view.
type PageRequest struct {
	// Prefix and After select the keys that begin with Prefix and are above After.
	Prefix, After string
	Limit         int
	// Keys, in ascending order, requests only these keys. With Values, the member sends the data of all of
	// them.
	Keys []string
	// Values requests data. A member sends it for the keys of which it is the first owner that is not in
	// Down.
	Values bool
	Down   []ring.Node
}

// PageReply is one page of a view.
type PageReply struct {
	// Rows alternates keys and payloads, each preceded by its length in four bytes. A payload consists of
	// the length of the data, the length of the intent's data, and the cell. Members that hold the same
	// cell send the same payload.
	Rows []byte
	More bool
	// Last is the last key if More is set, so that the next page can be requested before this one is
	// decoded. In a reply to Keys, it is the last key that was looked up.
	Last string

	scratch [128]byte // large enough for a plain cell without its data
}

// Add appends the next key and its encoded cell, including the data only if whole is set. It retains
// neither slice.
func (p *PageReply) Add(key, encoded []byte, whole bool) error {
	cell, data, plain := register.AppendPlain(p.scratch[:0], encoded)
	size, intended := len(data), 0
	if !plain {
		c, err := register.DecodeBrief(encoded)
		if err != nil {
			return err
		}
		if size = len(c.Value.Data); c.Value.Intent != nil {
			intended = len(c.Value.Intent.New.Data)
		}
		if !whole {
			c.Value.DropData()
		}
		cell = register.AppendCell(cell, &c)
	}
	b := append(binary.BigEndian.AppendUint32(p.Rows, uint32(len(key))), key...)
	at := len(b)
	b = binary.BigEndian.AppendUint32(b, 0)
	b = binary.AppendUvarint(b, uint64(size))
	b = binary.AppendUvarint(b, uint64(intended))
	if p.Rows = append(b, cell...); whole {
		p.Rows = append(p.Rows, data...)
	}
	binary.BigEndian.PutUint32(p.Rows[at:], uint32(len(p.Rows)-at-4))
	return nil
}

var errPage = errors.New("a member answered with a page that cannot be read")

// row is a key and its payload. Both alias the page.
type row struct{ key, payload []byte }

// appendRows appends the rows of a page.
func (p *PageReply) appendRows(rows []row) ([]row, error) {
	for b := p.Rows; len(b) > 0; {
		var parts [2][]byte
		for i := range parts {
			if len(b) < 4 || uint64(binary.BigEndian.Uint32(b)) > uint64(len(b)-4) {
				return rows, errPage
			}
			end := 4 + int(binary.BigEndian.Uint32(b))
			parts[i], b = b[4:end:end], b[end:]
		}
		rows = append(rows, row{parts[0], parts[1]})
	}
	return rows, nil
}

// cell is one member's cell for a key.
type cell struct {
	register.Cell
	// size and intentSize are the lengths of the value's data and of the intent's data.
	size, intentSize int
}

// decode decodes a payload into c. The data aliases payload, and c's previous lineage is overwritten.
func (c *cell) decode(payload []byte) error {
	for _, length := range [...]*int{&c.size, &c.intentSize} {
		v, n := binary.Uvarint(payload)
		if n <= 0 || v > math.MaxInt32 {
			return errPage
		}
		*length, payload = int(v), payload[n:]
	}
	return c.DecodeOver(payload)
}

// hasData reports whether the cell includes its data.
func (c *cell) hasData() bool {
	in := c.Value.Intent
	return len(c.Value.Data) == c.size && (in == nil || len(in.New.Data) == c.intentSize)
}

func (c *cell) write() register.Ballot { return c.Value.Write() }
