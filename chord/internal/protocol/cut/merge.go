package cut

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// pageCells is the number of cells per page with data, and pageNames the number without data. A member
// sends one page per request.
const pageCells, pageNames = 2000, 4000

// stream buffers at most two pages of a member's view.
type stream struct {
	member ring.Node
	// rows holds the unread rows, and is a suffix of buf. last is the number of rows in the newest page.
	rows, buf []row
	last      int
	after     string
	more      bool
	// held is the member's cell for the current key, or nil if it had none. It points to own, or to the
	// cell of another stream that sent the same bytes.
	held *cell
	own  cell
}

// eachCell calls take with each key's cell at the instant, including tombstones. The cell is valid only
// until take returns, but its data stays valid.
func (x *Reader) eachCell(prefix string, values bool, take func(key string, c *cell) error) error {
	if err := x.checkViews(); err != nil {
		return err
	}
	m := &merge{Reader: x, prefix: prefix, values: values}
	m.openStreams(x.viewsNeeded())
	for {
		if err := m.fill(); err != nil {
			return err
		}
		key, ok, err := m.next()
		if err != nil || !ok {
			return err
		}
		c, err := m.decide(key)
		if errors.Is(err, errNoQuorum) {
			m.openStreams(len(x.members))
			continue
		}
		if err == nil && c != nil && values && !c.hasData() {
			c, err = m.fetch(key, c)
		}
		if err == nil && c != nil {
			err = take(key, c)
		}
		if err != nil {
			return err
		}
		m.advance(key)
	}
}

// merge iterates over several views in key order. It starts with the first views that contain a quorum of
// every key's owners, and adds all others at the first key on which they have no quorum.
type merge struct {
	*Reader
	prefix string
	values bool
	// streams has one entry for each of the first len(streams) members.
	streams []*stream
	// done is the last key that has been processed.
	done string
	// fills counts the rounds of page requests.
	fills int
}

// viewsNeeded returns how many views, in order of preference, contain a quorum of every key's owners.
func (x *Reader) viewsNeeded() int { return coveringPrefix(x.Placement().Configuration(), x.members) }

// checkViews returns ErrViewsLost if too few views are left.
func (x *Reader) checkViews() error {
	if !covers(x.Placement().Configuration(), x.members) && holds(ruleViews) {
		return ErrViewsLost
	}
	return nil
}

// errNoQuorum means that the views being read disagree, and that more views are available.
var errNoQuorum = errors.New("no quorum of these views agrees")

// same reports whether all streams have the same cell for the current key.
func (m *merge) same() bool {
	return !slices.ContainsFunc(m.streams, func(s *stream) bool { return s.held != m.streams[0].held })
}

// copies returns the streams' cells for the current key.
func (m *merge) copies(key string) copies {
	o := copies{group: m.Placement().Group(key)}
	for _, s := range m.streams {
		o.add(s.member, s.held)
	}
	return o
}

// decide returns the current key's cell at the instant, or nil if it had none.
func (m *merge) decide(key string) (*cell, error) {
	if m.same() {
		return m.streams[0].held, nil // the streams include a quorum of any key's owners
	}
	o := m.copies(key)
	c, ok := o.agreed()
	switch d, known := m.decided.byKey[key]; {
	case ok:
	case known:
		c, m.SawInFlight = d.cell, m.SawInFlight || d.inFlight
	case len(m.streams) < len(m.members):
		return nil, errNoQuorum
	default:
		now, err := m.readCurrent(key)
		if err != nil {
			return nil, err
		}
		if c, err = o.resolve(&now[0], m.TombstonesRetained()); err != nil {
			return nil, err
		}
		m.SawInFlight = true
		m.decided.remember(key, c, true) // a second pass must give the same result
	}
	if c == nil || c.hasData() {
		return c, nil
	}
	return cmp.Or(o.holding(c.write()), c), nil
}

// openStreams starts reading more views at the current position, up to the given total.
func (m *merge) openStreams(views int) {
	for i := len(m.streams); i < min(views, len(m.members)); i++ {
		m.streams = append(m.streams, &stream{member: m.members[i], after: m.done, more: true})
	}
}

// advance moves past the key that next returned.
func (m *merge) advance(key string) {
	m.done = key
	for _, s := range m.streams {
		if s.held != nil {
			s.rows = s.rows[1:]
		}
	}
}

// next returns the lowest key among the streams, and sets held for each stream.
func (m *merge) next() (key string, ok bool, err error) {
	var lowest []byte
	for _, s := range m.streams {
		if len(s.rows) > 0 && (!ok || bytes.Compare(s.rows[0].key, lowest) < 0) {
			lowest, ok = s.rows[0].key, true
		}
	}
	var payload []byte
	var decoded *cell
	for _, s := range m.streams {
		if s.held = nil; len(s.rows) == 0 || !bytes.Equal(s.rows[0].key, lowest) {
			continue
		}
		if decoded == nil || !bytes.Equal(s.rows[0].payload, payload) {
			payload, decoded = s.rows[0].payload, &s.own
			if err := decoded.decode(payload); err != nil {
				return "", false, fmt.Errorf("decode a cell: %w", err)
			}
		}
		s.held = decoded
	}
	return string(lowest), ok, nil
}

// fill fetches pages while an unfinished stream is empty. It asks every member whose newest page is being
// read, so that the members work in parallel. Members that do not answer are excluded from then on.
func (m *merge) fill() error {
	limit := pageNames
	if m.values {
		limit = pageCells
	}
	for slices.ContainsFunc(m.streams, func(s *stream) bool { return len(s.rows) == 0 && s.more }) {
		ask, down := map[ring.Node]*PageRequest{}, m.down()
		for _, s := range m.streams {
			if s.more && len(s.rows) <= s.last {
				ask[s.member] = &PageRequest{Prefix: m.prefix, After: s.after, Limit: limit, Values: m.values, Down: down}
			}
		}
		replies := m.Pages(ask)
		m.fills++
		lost := func(member ring.Node) bool { return ask[member] != nil && replies[member] == nil }
		m.members = slices.DeleteFunc(m.members, lost)
		m.streams = slices.DeleteFunc(m.streams, func(s *stream) bool { return lost(s.member) })
		if err := m.checkViews(); err != nil {
			return err
		}
		for _, s := range m.streams {
			if reply := replies[s.member]; reply != nil {
				if err := s.extend(reply); err != nil {
					return err
				}
			}
		}
		m.openStreams(m.viewsNeeded())
	}
	return nil
}

// extend appends the next page.
func (s *stream) extend(page *PageReply) (err error) {
	had := copy(s.buf, s.rows)
	clear(s.buf[had:]) // release the pages that have been read
	if s.buf, err = page.appendRows(s.buf[:had]); err != nil {
		return err
	}
	if s.rows, s.last, s.more = s.buf, len(s.buf)-had, page.More; s.last > 0 {
		s.after = string(s.rows[len(s.rows)-1].key)
	} else if s.more {
		return errPage
	}
	return nil
}

// down returns the members whose views are not being read.
func (m *merge) down() []ring.Node {
	read := setOf(m.members[:len(m.streams)])
	return slices.DeleteFunc(m.Placement().Configuration().Nodes(), func(member ring.Node) bool { return read[member] })
}

// fetch returns c with its data, from an owner whose view holds it.
func (m *merge) fetch(key string, c *cell) (*cell, error) {
	group := m.Placement().Group(key)
	for i, member := range m.members {
		if group.Index(member) < 0 || i < len(m.streams) && (m.streams[i].held == nil || m.streams[i].held.write() != c.write()) {
			continue
		}
		held, err := m.lookUp(map[ring.Node][]string{member: {key}}, true)
		if err != nil {
			return nil, err
		}
		if got := held[member][key]; got != nil && got.write() == c.write() && got.hasData() {
			return got, nil
		}
	}
	return nil, fmt.Errorf("no remaining view has the value of a key: %w", ErrViewsLost)
}
