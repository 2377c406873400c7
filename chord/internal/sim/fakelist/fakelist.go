// Package fakelist answers listing requests for a simulated member, from an in-memory map of cells.
package fakelist

import (
	"slices"
	"strings"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/listing"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
)

// Member is the state from which a simulated member answers.
type Member struct {
	Cells map[string]register.Cell
	// Counter is the member's change counter.
	Counter uint64
	// MaxCells is the maximum number of cells per page.
	MaxCells int
	// Local is set if this member is the one running the listing.
	Local bool
	// OpenVotes is set if the member has an open vote that writes a key under the prefix.
	OpenVotes bool
	// First reports whether this member is the one that sends the value of key.
	First func(key string) bool
}

// Page answers a listing.ScanRequest.
func (m *Member) Page(q *listing.ScanRequest) *listing.ScanReply {
	p := &listing.ScanReply{Counter: m.Counter}
	sum := listing.NewChecksummer()
	var keys []string
	for key := range m.Cells {
		if key > q.After && under(q.Prefix, key) {
			keys = append(keys, key)
		}
	}
	slices.Sort(keys)
	selector := listing.NewSelector(q)
	for _, key := range keys {
		cell := m.Cells[key]
		verdict := selector.Next([]byte(key), cell.Front())
		if verdict == listing.Omit {
			continue
		}
		if p.More = verdict == listing.EndPage || len(p.Cells) == m.MaxCells; p.More {
			break
		}
		sum.Add([]byte(key), cell.Accepted)
		if !q.Values && m.Local {
			if name, plain, err := register.DecodePlain(register.AppendCell(nil, &cell)); err != nil {
				panic(err) // the cell was just encoded
			} else if plain {
				p.Cells = append(p.Cells, listing.LocalPlainCell(key, name))
				continue
			}
		}
		p.Cells = append(p.Cells, listing.Encode(key, &cell, q.Values && (q.Sums || m.First(key))))
	}
	if q.Sums {
		p.Sum = sum.Sum(p.More)
	}
	if q.Sums && !m.Local {
		return &listing.ScanReply{Sum: p.Sum, Counter: p.Counter, HadOpenVote: m.OpenVotes}
	}
	return p
}

// under reports whether key is listed under prefix. Internal keys are not listed under the empty prefix.
func under(prefix, key string) bool {
	return strings.HasPrefix(key, prefix) && (prefix != "" || key[0] != 0)
}

// Changes answers a listing.ChangesRequest, given the keys that changed after its counter.
func (m *Member) Changes(q *listing.ChangesRequest, keys []string) *listing.ChangesReply {
	r := &listing.ChangesReply{OK: true, Counter: m.Counter}
	for _, key := range keys {
		if key > q.After && under(q.Prefix, key) {
			cell := m.Cells[key]
			r.Cells = append(r.Cells, listing.Encode(key, &cell, q.Values))
		}
	}
	return r
}
