package ringsim

import (
	"slices"
	"strings"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/transfer"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// This file implements the script commands for ring changes, and for the operations that members run among
// themselves: adopt, forget and rewrite.

func (s *Script) onRing(cmd string, pos []string, opt map[string]string) {
	switch cmd {
	case "next":
		s.next(pos, opt)
	case "enter":
		for name := range strings.SplitSeq(pos[0], ",") {
			s.input(s.node(name), func(a *scriptNode, now register.Now) {
				a.epoch++
				a.shard.Reconfigure(now, s.chain[a.epoch])
			})
			s.node(name).entered++
		}
	case "epochs":
		for _, a := range s.nodes {
			if a.shard != nil {
				s.printf("%s: %d", a.name, a.shard.Epoch())
			}
		}
	case "adopt":
		key, from := pos[2], s.node(pos[3])
		epoch := s.epochOf(from, opt)
		s.input(s.node(pos[0]), func(a *scriptNode, now register.Now) {
			a.shard.Adopt(now, number(pos[1]), epoch, key, from.cells[key])
		})
	case "look": // compare the named members' cells, as a new owner does before copying
		s.lastNewest = s.findNewest(pos[0], pos[1:])
	case "take": // copy from the named members, or use the result of the last "look"
		to, key, l := s.node(pos[0]), pos[2], s.lastNewest
		if len(pos) > 3 {
			l = s.findNewest(key, pos[3:])
		}
		s.input(to, func(a *scriptNode, now register.Now) {
			take := a.shard.Adopt
			if transfer.Chosen(s.chain[to.epoch], key, l.holders) {
				take = a.shard.Learn
			}
			take(now, number(pos[1]), a.shard.Epoch(), key, l.cell)
		})
	case "raise":
		bound := s.node(pos[2]).shard.Bound()
		s.input(s.node(pos[0]), func(a *scriptNode, now register.Now) { a.shard.RaiseFloor(now, number(pos[1]), bound) })
	case "forgettable":
		of := s.node(pos[1])
		for _, a := range s.nodes {
			if a.shard != nil && a.shard.Forgettable(s.epochOf(of, opt), pos[0], of.cells[pos[0]].Accepted) {
				s.printf("%s", a.name)
			}
		}
	case "forget":
		key, of := pos[2], s.node(pos[3])
		ballot := of.cells[key].Accepted
		s.input(s.node(pos[0]), func(a *scriptNode, now register.Now) {
			a.shard.Forget(now, number(pos[1]), s.epochOf(of, opt), key, ballot)
		})
	case "rewrite":
		s.input(s.node(pos[0]), func(a *scriptNode, now register.Now) { a.shard.Rewrite(now, number(pos[1]), pos[2], timeout(opt)) })
	case "purge":
		s.input(s.node(pos[0]), func(a *scriptNode, now register.Now) {
			a.shard.Drop(now, number(pos[1]), strings.Split(pos[2], ","))
		})
	}
}

// newestCell is the newest cell among some members, and the members that hold it.
type newestCell struct {
	cell    register.Cell
	holders []ring.Node
}

func (s *Script) findNewest(key string, givers []string) (l newestCell) {
	for _, name := range givers {
		from := s.node(name)
		if c := from.cells[key]; l.cell.Accepted.Less(c.Accepted) {
			l = newestCell{cell: c}
		}
		if from.cells[key].Accepted == l.cell.Accepted {
			l.holders = append(l.holders, from.id)
		}
	}
	return l
}

// epochOf returns the command's epoch option, or by default the node's epoch.
func (s *Script) epochOf(a *scriptNode, opt map[string]string) uint64 {
	if v, ok := opt["epoch"]; ok {
		return number(v)
	}
	return s.chain[a.epoch].Configuration().Epoch
}

// next creates the next configuration.
func (s *Script) next(pos []string, opt map[string]string) {
	cur := s.placement.Configuration()
	var next *ring.Configuration
	if cur.Joint() {
		next = cur.Finish(slices.Contains(pos, "back"))
	} else {
		var p ring.Plan
		for name := range strings.SplitSeq(opt["join"], ",") {
			if name != "" {
				p.Join = append(p.Join, ring.Member{ID: s.node(name).full, Name: name, Tokens: 8})
			}
		}
		for name := range strings.SplitSeq(opt["remove"], ",") {
			if name != "" {
				p.Remove = append(p.Remove, s.node(name).full)
			}
		}
		if v, ok := opt["replicas"]; ok {
			p.Replicas = int(number(v))
		}
		if v, ok := opt["zones"]; ok {
			s.planZones(&p, v)
		}
		var err error
		if next, err = cur.Begin(p); err != nil || next == nil {
			s.printf("nothing begins: %v", err)
			return
		}
	}
	s.placement = ring.NewPlacement(next)
	s.chain = append(s.chain, s.placement)
	g := s.placement.Group("k")
	s.printf("epoch %d: k is owned by %s", next.Epoch, s.sides(&g))
	s.printZones()
}
