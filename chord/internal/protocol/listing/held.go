package listing

import "github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"

// A heldCell is a member's cell for a key. The zero value means that there is none.
type heldCell struct {
	// cell is immutable. It is nil if plain holds everything that is needed.
	cell  *register.Cell
	plain register.Plain
	// hasData is set if the cell includes its data.
	hasData bool
}

func (h *heldCell) full() *register.Cell {
	if h.cell != nil {
		return h.cell
	}
	return h.plain.Cell()
}

// size returns the length of the data that is present.
func (h *heldCell) size() int {
	if h.cell == nil {
		return 0
	}
	return len(h.cell.Value.Data)
}

func (h *heldCell) accepted() register.Ballot {
	if h.cell != nil {
		return h.cell.Accepted
	}
	return h.plain.Accepted
}

// isTombstone reports whether the key is absent and has no intent.
func (h *heldCell) isTombstone() bool {
	if h.cell != nil {
		return h.cell.Value.IsTombstone()
	}
	return !h.plain.Live
}

// visibleState returns whether hosts see the key as existing, and the stamp of its last change; see
// visibleValue.
func (l *listing) visibleState(h *heldCell) (live bool, stamp uint64) {
	if h.cell == nil {
		return h.plain.Live, h.plain.Stamp
	}
	v := l.visibleValue(&h.cell.Value)
	return v.Live, v.Stamp()
}
