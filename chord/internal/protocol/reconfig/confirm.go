package reconfig

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// Zones can lower the number of copies: five members in the zones 3+1+1 keep three, and tolerate any one zone
// in place of any two members. Joins and moves that would do so wait until others make up for them, or until
// the operator confirms them.

// Unconfirmed is a change that waits for the operator. Step returns it as an error.
type Unconfirmed struct {
	// ID identifies the change. It covers the epoch and the resulting members and zones, so all members derive
	// the same ID, and a confirmation applies to no other change.
	ID string
	// Epoch is the epoch in which the change waits.
	Epoch uint64
	Joins []ring.Member
	Moves []Move
	// Before is the current number of copies, and Next the side that would result.
	Before int
	Next   ring.Side
}

// changeIDBytes is the length of an ID before it is hex-encoded. IDs guard against accidents, not attacks.
const changeIDBytes = 4

func newUnconfirmed(c change) *Unconfirmed {
	sum := sha256.Sum256(c.next.Encode())
	return &Unconfirmed{
		ID: hex.EncodeToString(sum[:changeIDBytes]), Epoch: c.next.Epoch - 1,
		Joins: c.Join, Moves: movesOf(c.next), Before: c.next.Old.Copies(), Next: c.next.New,
	}
}

func (u *Unconfirmed) Error() string {
	return fmt.Sprintf("%s is waiting for confirmation: zones %s allow %d copies of each key, and the ring has %d; %s, or accept %d copies with: chord-plugin zones confirm %s",
		describeChange(u.Joins, u.Moves), describeZones(&u.Next), u.Next.Copies(), u.Before, adviseOnCopies(&u.Next, u.Before), u.Next.Copies(), u.ID)
}

// describeChange names joins and moves in a noun phrase.
func describeChange(joins []ring.Member, moves []Move) string {
	var parts []string
	if len(joins) > 0 {
		parts = append(parts, "the join of "+names(joins))
	}
	if len(moves) > 0 && moves[0].From == "" {
		parts = append(parts, "the adoption of zones")
	} else if len(moves) > 0 {
		parts = append(parts, "the move of "+describeMoves(moves))
	}
	return strings.Join(parts, " with ")
}

// adviseOnCopies says where one more member would let a side keep the wanted number of copies.
func adviseOnCopies(s *ring.Side, wanted int) string {
	var helpful []string
	for _, z := range s.Zones() {
		more := ring.Side{Replicas: s.Replicas, Members: append(slices.Clone(s.Members), ring.Member{Zone: z.Name})}
		if more.Copies() >= wanted {
			helpful = append(helpful, z.Name)
		}
	}
	if len(helpful) == 0 {
		return "add a member in another zone"
	}
	return "add a member in zone " + strings.Join(helpful, " or ")
}

// Unconfirmed returns the change that waited for the operator at the last step, or nil.
func (d *Driver) Unconfirmed() *Unconfirmed {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.unconfirmed
}

func (d *Driver) setUnconfirmed(u *Unconfirmed) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.unconfirmed = u
}

// ErrNothingToConfirm means that no change waits for the operator.
var ErrNothingToConfirm = errors.New("no change of zones is waiting for confirmation")

// Confirm lets the waiting change with the given ID proceed.
func (d *Driver) Confirm(id string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	switch {
	case id != "" && id == d.confirmed:
	case d.unconfirmed == nil:
		return ErrNothingToConfirm
	case d.unconfirmed.ID != id:
		return fmt.Errorf("change %.16q is not the one that is waiting: %v", id, d.unconfirmed)
	}
	d.confirmed = id
	return nil
}

// hasConfirmation reports whether the operator has confirmed a change at this member in the current epoch.
func (d *Driver) hasConfirmation() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.confirmed != ""
}

func (d *Driver) isConfirmed(u *Unconfirmed) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.confirmed == u.ID
}

// admit returns the change that makes the removals, and those joins and moves that need not wait. Joins and
// moves wait if they would lower the number of copies, or leave a side that the live members do not cover.
func (p *planner) admit(remove []ring.ID, joiners []ring.Member, moves []Move) (change, error) {
	all, err := p.build(remove, joiners, moves)
	if err != nil && len(moves) > 0 && len(joiners) > 0 {
		moves = nil // a joiner and a moving member spell a new zone differently
		all, err = p.build(remove, joiners, nil)
	}
	if err != nil || len(joiners)+len(moves) == 0 || !all.next.New.HasZones() {
		return all, err
	}
	rest := ring.Side{Replicas: p.conf.New.Replicas, Members: slices.DeleteFunc(p.conf.All(), func(m ring.Member) bool { return slices.Contains(remove, m.ID) })}
	copies := min(p.conf.New.Copies(), rest.Copies()) // removals need no confirmation
	harmless := func(c change) bool { return c.next.New.Covers(p.up) && c.next.New.Copies() >= copies }
	if harmless(all) {
		return all, nil
	}
	var waiting error
	var unconfirmed *Unconfirmed
	if !all.next.New.Covers(p.up) {
		waiting = fmt.Errorf("%s is waiting: %w", describeChange(joiners, moves), p.noQuorumError(&all.next.New))
	} else if u := newUnconfirmed(all); p.isConfirmed(u) || p.restoresLostZone(u) {
		return all, nil
	} else {
		waiting, unconfirmed = u, u
	}

	// Admit the joins and moves that do no harm by themselves.
	some, err := p.build(remove, nil, nil)
	if err != nil {
		return change{waiting: waiting, unconfirmed: unconfirmed}, nil // only the joiners would remain
	}
	for _, m := range joiners {
		if c, err := p.build(remove, append(slices.Clone(some.Join), m), nil); err == nil && harmless(c) {
			some = c
		}
	}
	var moved []Move
	for _, m := range moves {
		if m.From == "" {
			break // zones are adopted all at once
		}
		if c, err := p.build(remove, some.Join, append(slices.Clone(moved), m)); err == nil && harmless(c) {
			some, moved = c, append(moved, m)
		}
	}
	some.waiting, some.unconfirmed = waiting, unconfirmed
	return some, nil
}

// restoresLostZone reports whether a change only brings back a zone that the ring has lost, and with it the
// number of copies that the ring had then. For example, 3+1+1 has three copies, and four once it has become 3+1.
func (p *planner) restoresLostZone(u *Unconfirmed) bool {
	if len(u.Moves) > 0 || p.conf.New.ZoneAware() {
		return false
	}
	former := p.formerLayout()
	room := map[string]int{}
	for _, m := range former.Members {
		room[m.Zone]++
	}
	grown := func(z ring.Zone) bool { return len(z.Members) > room[z.Name] }
	return u.Next.Copies() >= former.Copies() && !slices.ContainsFunc(u.Next.Zones(), grown)
}

// formerLayout returns the last side of the ring that was ZoneAware, if it ended with the removal of a zone.
// It returns an empty side otherwise, or if this member does not have that configuration.
func (p *planner) formerLayout() *ring.Side {
	if p.former != nil {
		return p.former
	}
	former := &ring.Side{}
	for epoch := p.conf.Epoch - 1; epoch > 0; epoch-- {
		c, err := p.env.ConfigurationAt(epoch)
		if err != nil {
			return former // the next step tries again
		}
		if c == nil || !c.New.HasZones() {
			break
		}
		if c.Joint() && c.Old.ZoneAware() {
			if len(movesOf(c)) == 0 {
				former = c.Old
			}
			break
		}
		if !c.Joint() && c.New.ZoneAware() { // ended by a forced removal
			former = &c.New
			break
		}
	}
	p.former = former
	return former
}
