package ring

import (
	"crypto/sha512"
	"encoding/binary"
	"slices"
	"sync"
)

// Token is a virtual node: one of a member's positions on the ring. Positions are pseudorandom and derived
// from the member's ID (Dynamo, section 6.2, strategy 1).
type Token struct {
	Point ID
	// Member is the index of the member in Side.Members.
	Member int
}

// Tokens returns the positions of a member's n virtual nodes. Each is the SHA-384 hash of the member's ID
// and a sequence number.
func Tokens(id ID, n int) []ID {
	points := make([]ID, n)
	var buf [idBytes + 4]byte
	copy(buf[:], id.b[:])
	for i := range points {
		binary.BigEndian.PutUint32(buf[idBytes:], uint32(i))
		points[i] = ID{sha512.Sum384(buf[:])}
	}
	return points
}

// Placement maps keys to their owners in one configuration. It is immutable and safe for concurrent use.
type Placement struct {
	config *Configuration
	sides  []circle // Old (if any), New

	sharesOnce sync.Once
	shares     []float64
}

// circle is one side of a configuration, with its virtual nodes in ring order.
type circle struct {
	side   *Side
	nodes  []Node // parallel to side.Members
	tokens []Token
	copies int // side.Copies
	// zones numbers the zone of each member. It is nil unless the side is ZoneAware.
	zones []int
	// heads holds the first 64 bits of each token's point. They decide nearly every comparison, so a search
	// touches only an eighth of the memory.
	heads []uint64
}

// NewPlacement computes the virtual nodes of c, which must be valid and must not be modified afterward.
func NewPlacement(c *Configuration) *Placement {
	p := &Placement{config: c}
	for _, s := range c.Sides() {
		p.sides = append(p.sides, newCircle(s))
	}
	return p
}

func newCircle(s *Side) circle {
	c := circle{side: s, nodes: make([]Node, len(s.Members)), copies: s.Copies()}
	if s.ZoneAware() && holds(ruleZoneCap) {
		c.zones = numberZones(s.Members)
	}
	n := 0
	for i, m := range s.Members {
		c.nodes[i] = m.ID.Node()
		n += m.Tokens
	}
	c.tokens = make([]Token, 0, n)
	for i, m := range s.Members {
		for _, point := range Tokens(m.ID, m.Tokens) {
			c.tokens = append(c.tokens, Token{point, i})
		}
	}
	slices.SortFunc(c.tokens, func(a, b Token) int {
		if o := a.Point.Compare(b.Point); o != 0 {
			return o
		}
		return s.Members[a.Member].ID.Compare(s.Members[b.Member].ID)
	})
	c.heads = make([]uint64, n)
	for i := range c.tokens {
		c.heads[i] = c.tokens[i].Point.head()
	}
	return c
}

// numberZones returns a number for each member, which is the same for members of the same zone.
func numberZones(members []Member) []int {
	zones, numbers := make([]int, len(members)), map[string]int{}
	for i, m := range members {
		if _, ok := numbers[m.Zone]; !ok {
			numbers[m.Zone] = i
		}
		zones[i] = numbers[m.Zone]
	}
	return zones
}

// fullyReplicated is Side.FullyReplicated without recomputing the number of copies.
func (c *circle) fullyReplicated() bool { return c.copies == len(c.nodes) }

// Configuration returns the configuration that p was built from.
func (p *Placement) Configuration() *Configuration { return p.config }

// current returns the circle of New.
func (p *Placement) current() *circle { return &p.sides[len(p.sides)-1] }

// Owners returns the owners of key in New, primary first.
func (p *Placement) Owners(key string) []Member {
	cir := p.current()
	var points [MaxReplicas]ID
	hashes(key, cir.copies, &points)
	var idx [MaxReplicas]int
	n := cir.owners(&points, &idx)
	owners := make([]Member, n)
	for i := range owners {
		owners[i] = cir.side.Members[idx[i]]
	}
	return owners
}

// Group returns the owner set of key with its quorums.
func (p *Placement) Group(key string) Group {
	copies := 0
	for i := range p.sides {
		copies = max(copies, p.sides[i].copies)
	}
	var points [MaxReplicas]ID
	hashes(key, copies, &points)
	g := Group{suspended: p.config.BeingForced()}
	var idx [MaxReplicas]int
	// Start with New, so that the first owner is the primary in New.
	for s := len(p.sides) - 1; s >= 0; s-- {
		cir := &p.sides[s]
		n := cir.owners(&points, &idx)
		var mask uint16
		for _, m := range idx[:n] {
			mask |= 1 << g.add(cir.nodes[m])
		}
		if s == len(p.sides)-1 {
			g.new = mask
		} else {
			g.old = mask
		}
	}
	return g
}

// owners walks clockwise from each of the key's points to the next member that is eligible as an owner. It
// stores the indexes of those members in idx, and returns their number.
func (c *circle) owners(points *[MaxReplicas]ID, idx *[MaxReplicas]int) int {
	for i := range c.copies {
		j := c.successor(&points[i])
		for !c.eligible(c.tokens[j].Member, idx[:i]) {
			if j++; j == len(c.tokens) {
				j = 0
			}
		}
		idx[i] = c.tokens[j].Member
	}
	return c.copies
}

// eligible reports whether a member can be added to the owners of a key: it is not one of them yet, and its
// zone holds fewer than f of them. Side.Copies is chosen so that such a member always exists.
func (c *circle) eligible(member int, owners []int) bool {
	inZone := 0
	for _, o := range owners {
		if o == member {
			return false
		}
		if c.zones != nil && c.zones[o] == c.zones[member] {
			inZone++
		}
	}
	return c.zones == nil || inZone < faults(c.copies)
}

// successor returns the index of the first token at or after point, clockwise.
func (c *circle) successor(point *ID) int {
	head := point.head()
	j, end := 0, len(c.heads)
	for j < end {
		mid := int(uint(j+end) / 2)
		if c.heads[mid] < head {
			j = mid + 1
		} else {
			end = mid
		}
	}
	for j < len(c.heads) && c.heads[j] == head && c.tokens[j].Point.Compare(*point) < 0 {
		j++
	}
	if j == len(c.heads) {
		return 0
	}
	return j
}
