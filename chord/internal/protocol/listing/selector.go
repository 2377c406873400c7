package listing

import (
	"bytes"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
)

// A Verdict says what a member does with a cell while it fills a page.
type Verdict uint8

const (
	// Include adds the cell to the page.
	Include Verdict = iota + 1
	// Omit leaves the cell out, and so all others below Selector.Resume.
	Omit
	// EndPage ends the page before the cell.
	EndPage
)

// A Selector chooses the cells of one page from those that a member has under the prefix.
type Selector struct {
	req       *ScanRequest
	separator []byte
	// wanted holds the requested keys that the page has not passed yet.
	wanted       []string
	cells, names int
	// group is the folded group of the last key, and samples counts the samples of it.
	group   []byte
	samples int
}

// NewSelector returns the Selector of an empty page.
func NewSelector(req *ScanRequest) *Selector {
	return &Selector{req: req, separator: []byte(req.Separator), wanted: req.Keys}
}

// Next decides on the next cell, in the order of the keys. It does not retain key.
func (s *Selector) Next(key []byte, cell register.Front) Verdict {
	switch {
	case !s.wants(key):
		return Omit
	case s.req.Limit > 0 && s.cells >= s.req.Limit:
		return EndPage
	case s.req.Names > 0 && s.names >= s.req.Names && !s.inGroup(key):
		return EndPage
	}
	s.cells++
	s.count(key, cell)
	return Include
}

// Resume returns the lowest key that the page may include after a cell was omitted.
func (s *Selector) Resume() string {
	switch {
	case len(s.req.Keys) == 0:
		return groupEnd(string(s.group))
	case len(s.wanted) == 0:
		return groupEnd(s.req.Prefix)
	}
	return s.wanted[0]
}

func (s *Selector) wants(key []byte) bool {
	if len(s.req.Keys) == 0 {
		return !s.inGroup(key) || s.samples < s.req.Samples
	}
	for len(s.wanted) > 0 && s.wanted[0] < string(key) {
		s.wanted = s.wanted[1:]
	}
	return len(s.wanted) > 0 && s.wanted[0] == string(key)
}

func (s *Selector) inGroup(key []byte) bool { return len(s.group) > 0 && bytes.HasPrefix(key, s.group) }

// count counts an included cell, and reports whether it is the last sample of its group.
func (s *Selector) count(key []byte, cell register.Front) (last bool) {
	if len(s.separator) == 0 || !cell.Live || cell.Intent {
		return false
	}
	if !s.inGroup(key) {
		s.names++
		prefix := min(len(s.req.Prefix), len(key))
		i := bytes.Index(key[prefix:], s.separator)
		if i < 0 {
			return false
		}
		s.group, s.samples = append(s.group[:0], key[:prefix+i+len(s.separator)]...), 0
	}
	s.samples++
	return s.samples == s.req.Samples
}
