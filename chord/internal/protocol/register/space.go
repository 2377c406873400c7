package register

import (
	"slices"
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/internal/base/diskspace"
)

// This file holds what a shard does about full disks.
//
// A full owner rejects a cell whose data is more than slightly larger than what it holds, and an exhausted one rejects any cell
// with data. Both still promise and propose, so a change depends on the disks of a quorum and not on that of its proposer.
// A full owner falls behind meanwhile, and rounds and reads prefer the others.
//
// A value that only a minority accepts is stranded: its key cannot be read until a quorum has accepted it too. Three
// rules prevent that, or end it:
//
//   - The proposer refuses a change for which too few owners have room, before it sends the value (hasRoom).
//   - If a full owner is needed, the owners with room accept last (sendAccepts).
//   - A full owner that is needed accepts what proposers sent before they could know, and what is old (isStranded).
//
// None of this is needed for safety: an owner may always reject an Accept, and a proposer may delay one.

// Disks tells a shard which disks are full.
type Disks struct {
	// Full is set while this member's disk is full, which it has been since the monotonic time Since. Exhausted is
	// set in addition if it has no room even to rewrite a value.
	Full, Exhausted bool
	Since           time.Duration
	// FullPeers lists the other members that respond and have announced a full disk.
	FullPeers []ring.Node
}

const (
	// announceTime is how long it may take until all proposers know of a full disk.
	announceTime = 3 * time.Second
	// strandedAge is the age from which a write is no longer being retried for its caller.
	strandedAge = 30 * time.Second
)

// SetDisks replaces what the shard knows about full disks. The shard retains the slice.
func (s *Shard) SetDisks(d Disks) { s.selector.disks = d }

// isHidden reports whether key is hidden from hosts.
func isHidden(key string) bool { return strings.HasPrefix(key, "\x00") }

// needsNoRoom reports whether every disk takes the cells of key. Transactions, sessions and ring changes must be able
// to end, so that holds for the keys that are hidden from hosts.
func needsNoRoom(key string) bool { return isHidden(key) }

// largestOwnData returns the size of the value's data or of its intent's, whichever is larger.
func (v *Value) largestOwnData() int {
	if v.Intent != nil {
		return max(len(v.Data), len(v.Intent.New.Data))
	}
	return len(v.Data)
}

// largestData is largestOwnData including the Undo cell. It measures growth, which Size cannot: an intent or a fence
// keeps the old value beside the new one.
func (v *Value) largestData() int {
	if v.Undo != nil {
		return max(v.largestOwnData(), v.Undo.Value.largestOwnData())
	}
	return v.largestOwnData()
}

// largestRewrite returns the size of the largest data with which a full owner replaces a value.
func (s *Shard) largestRewrite(v *Value) int {
	return diskspace.LargestRewrite(v.largestData())
}

// fullOwners returns the set of owners whose disks are known to be full for key.
func (sel *ownerSelector) fullOwners(key string, g *ring.Group) uint16 {
	if needsNoRoom(key) {
		return 0
	}
	full := setOf(g, sel.disks.FullPeers...)
	if sel.mayBeBehind(key) {
		full |= setOf(g, sel.cfg.Self)
	}
	return full
}

// setOf returns the set of the owners among nodes.
func setOf(g *ring.Group, nodes ...ring.Node) (set uint16) {
	for _, node := range nodes {
		if i := g.Index(node); i >= 0 {
			set |= 1 << i
		}
	}
	return set
}

// quorumHasRoom reports whether a quorum of owners seems to be reachable and to have room.
func (sel *ownerSelector) quorumHasRoom(key string, g *ring.Group) bool {
	return g.Quorum(sel.reachable(g) &^ sel.fullOwners(key, g))
}

// mayBeBehind reports whether this owner may have rejected the latest value of key for lack of room.
func (sel *ownerSelector) mayBeBehind(key string) bool {
	return sel.disks.Full && !needsNoRoom(key) && (sel.disks.Exhausted || !sel.isEssential(key))
}

func (sel *ownerSelector) isEssential(key string) bool {
	return sel.cfg.Essential != nil && sel.cfg.Essential(key)
}

// needsOwnersWithRoom reports whether a round that has a quorum of promises should wait for more. The cell of a full
// owner is often outdated, and a quorum that includes it cannot show that the base is chosen. A fenced change would get
// the base chosen again and again.
func (sel *ownerSelector) needsOwnersWithRoom(r *round) bool {
	full := sel.fullOwners(r.queue.key, &r.group)
	return !r.group.Quorum(r.yes&^full) && (sel.reachable(&r.group)|full)&^(r.yes|r.no) != 0
}

// hasRoom reports whether a quorum of owners is expected to accept v, which o has made from the round's base.
func (s *Shard) hasRoom(r *round, o *op, v *Value) bool {
	g := &r.group
	full, refused := s.selector.fullOwners(o.key, g), setOf(g, o.noRoom...)
	if full != 0 && !s.selector.disks.Exhausted && s.selector.isEssential(o.key) {
		full = 0 // A peer that is exhausted refuses before this owner accepts; see sendAccepts.
	}
	size := v.largestOwnData()
	if len(o.change.Fences) > 0 {
		size = max(size, r.base.Value.largestOwnData()) // for the Undo cell
	}
	if full|refused == 0 || size == 0 {
		return true
	}
	takers := (s.selector.reachable(g) | r.yes) &^ full
	for i, cell := range r.cells { // those that were not promised are zero
		exhausted := g.Owner(i) == s.cfg.Self && s.selector.disks.Exhausted && o.change.Kind != Release
		if size <= s.largestRewrite(&cell.Value) && !exhausted {
			takers |= 1 << i
		}
	}
	return g.Quorum(takers &^ refused)
}

// deleteNeedsBase reports whether hasRoom has refused a change without data, such as a fenced delete, that would fit
// once the full owners hold the base.
func (r *round) deleteNeedsBase() bool {
	for i, o := range r.ops {
		if r.results[i].Outcome == Overloaded && len(o.change.Data) == 0 && len(o.noRoom) == 0 {
			return true
		}
	}
	return false
}

// finishWithoutRoom ends the changes of a round that hasRoom has refused. They need not wait until the base is chosen,
// for which there may be no room either.
func (s *Shard) finishWithoutRoom(r *round) {
	for i, o := range r.ops {
		if res := r.results[i]; res.Outcome == Overloaded && !o.indeterminate {
			res.Answered, res.Owners = r.replyCount()
			s.finish(o, res)
		}
	}
}

// sendAccepts sends a round's value to its owners, of which the given ones have promised. If too few of those have
// room, they get the value only once another owner has accepted it, as after an offer.
func (s *Shard) sendAccepts(r *round, promised uint16) {
	g := &r.group
	full := s.selector.fullOwners(r.queue.key, g)
	withRoom := promised &^ full
	if promised&full == 0 || g.Quorum(withRoom) || r.value.largestData() == 0 {
		s.sendAll(g, r.acceptMessage())
		return
	}
	r.offer.takers = (s.selector.reachable(g) | full) &^ withRoom
	r.offer.deferred = g.All() &^ r.offer.takers
	s.sendTo(g, r.offer.takers, r.acceptMessage())
}

// lacksRoom reports whether a MsgRefuse is due to the sender's disk.
func (m *Message) lacksRoom() bool { return m.Ballot.IsZero() && len(m.Fences) == 0 }

// noteLackOfRoom makes the changes of a failed round remember the owners that had no room for them.
func (r *round) noteLackOfRoom() {
	for i, owner := range r.group.Owners() {
		if r.noRoom>>i&1 == 0 {
			continue
		}
		for j, o := range r.ops {
			if (r.wrote[j] || r.settling) && !slices.Contains(o.noRoom, owner) {
				o.noRoom = append(o.noRoom, owner)
			}
		}
	}
}

// fits reports whether this owner has room to replace the value have of key with v.
func (s *Shard) fits(key string, v, have *Value) bool {
	size := v.largestData()
	return !s.selector.mayBeBehind(key) || size == 0 || (!s.selector.disks.Exhausted && size <= s.largestRewrite(have))
}

// rejectsForSpace reports whether this owner rejects an Accept or an Offer because its disk is full.
func (s *Shard) rejectsForSpace(from ring.Node, m *Message) bool {
	if !s.selector.mayBeBehind(m.Key) {
		return false
	}
	v := &m.Cell.Value
	have, _, readable := s.load(m.Key)
	if !readable || s.fits(m.Key, v, &have.Value) { // a damaged cell must be replaced
		return false
	}
	if g := s.placement.Group(m.Key); m.Kind == MsgOffer || s.selector.quorumHasRoom(m.Key, &g) {
		return true
	}
	if s.selector.disks.Exhausted {
		return from != s.cfg.Self || !v.isUpkeepOf(&have.Value)
	}
	return !s.isStranded(v)
}

// isUpkeepOf reports whether v only rewrites old, or releases it from a session that has ended. Without those steps
// the key could not be deleted.
func (v *Value) isUpkeepOf(old *Value) bool {
	released := v.Over && !old.Over && v.largestData() <= old.largestData()
	return released || v.Write() == old.Write()
}

// isStranded reports whether a full owner accepts v if it cannot be chosen otherwise. Until it is, its folder cannot be
// listed, and so cannot be deleted to free space. A recent write counts only if
// it began before its proposer could know of this disk.
func (s *Shard) isStranded(v *Value) bool {
	age := TimeOf(s.now.Wall).Sub(TimeOf(v.Write().Time))
	return age >= strandedAge || s.now.Mono-age < s.selector.disks.Since+announceTime
}
