package store

import (
	"strings"

	"github.com/cockroachdb/pebble/v2"
)

// span is the range [start, end) of Pebble's keys.
type span struct{ start, end string }

func rowsOf(first, last rune) span { return span{string(first), string(last + 1)} }

// Rows differ in what their loss means. The log starts over, cells are copied from the other owners, and the
// heads and indexes are rebuilt. All other rows are vital: they exist only here.
var (
	logRows     = rowsOf(tableLog, tableLog)
	headRows    = rowsOf(tableHead, tableHead)
	cellRows    = rowsOf(tableCell, tableCell)
	derivedRows = []span{rowsOf(tableExpiring, tableExpiring), rowsOf(tableFenced, tableHeld)}
	vitalRows   = []span{
		{headRows.end, cellRows.start}, {cellRows.end, derivedRows[0].start}, {derivedRows[0].end, derivedRows[1].start}, {derivedRows[1].end, "\xff"},
	}
)

// tableSpan makes Pebble keep vital rows in tables of their own. Those are tiny, so damage rarely hits them.
func (s *Store) tableSpan(start []byte) (policy pebble.SpanPolicy, end []byte, err error) {
	if isLogKey(start) {
		return s.changes.tableSpan(start)
	}
	for _, v := range vitalRows {
		for _, bound := range [...]string{v.start, v.end} {
			if string(start) < bound {
				return policy, []byte(bound), nil
			}
		}
	}
	return policy, nil, nil
}

func (a span) clip(b span) span { return span{max(a.start, b.start), min(a.end, b.end)} }

func (a span) overlaps(b span) bool { return max(a.start, b.start) < min(a.end, b.end) }

// hole returns a range of keys that includes a part of cellRows, and hardly any other key.
func (a span) hole() (h Hole) {
	if first := []byte(a.start[1:]); len(first) > 0 {
		last := len(first) - 1
		if h.After = string(first[:last]); first[last] > 0 {
			first[last]--
			h.After = string(first) + "\xff"
		}
	}
	h.UpTo = strings.TrimSuffix(a.end[1:], "\x00")
	return h
}
