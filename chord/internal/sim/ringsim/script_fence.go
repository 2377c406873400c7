package ringsim

import (
	"slices"
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// scriptLock is the lock that all fences in a script belong to.
const scriptLock = "l"

// fence runs the fence commands, which are the individual steps of package fence.
func (s *Script) fence(cmd string, pos []string) {
	try := func(v string) register.Attempt {
		token, n, _ := strings.Cut(v, ".")
		return register.Attempt{Token: number(token), Number: number(n)}
	}
	notify := func(names string, e register.FenceEntry) {
		for name := range strings.SplitSeq(names, ",") {
			s.input(s.node(name), func(a *scriptNode, now register.Now) { a.shard.Fence(now, []register.FenceEntry{e}) })
		}
	}
	switch cmd {
	case "install":
		notify(pos[0], register.FenceEntry{Key: scriptLock, Try: try(pos[1])})
	case "seal":
		e := register.FenceEntry{Key: scriptLock, Try: try(pos[1]), Sealed: try(pos[1]), By: s.ids(pos[2])}
		notify(pos[0], e)
		s.fenceEvents = append(s.fenceEvents, fenceEvent{fence: register.Fence{Key: scriptLock, Token: e.Sealed.Token}, at: time.Duration(s.step)})
	case "begin-drop":
		d := register.FenceDrop{}.Begin(scriptLock, number(pos[1]))
		notify(pos[0], d.Entry())
		s.fenceEvents = append(s.fenceEvents, fenceEvent{fence: register.Fence{Key: scriptLock, Token: d.Token}, at: time.Duration(s.step), dropped: true})
	case "end-drop":
		var floor uint64
		for _, id := range s.ids(pos[2]) {
			floor = max(floor, s.byID[id].shard.Bound())
		}
		notify(pos[0], register.FenceDrop{}.Begin(scriptLock, number(pos[1])).End(floor).Entry())
	case "settle-fence":
		key := pos[2]
		lists := func(node ring.Node) bool {
			c := s.byID[node].cells[key]
			return c.Value.Concerns(scriptLock)
		}
		if !slices.ContainsFunc(s.ids(pos[4]), lists) {
			s.printf("%s is not listed", key)
			return
		}
		e := register.FenceEntry{Key: scriptLock, Try: try(pos[3])}
		s.input(s.node(pos[0]), func(a *scriptNode, now register.Now) { a.shard.Settle(now, number(pos[1]), key, e, 0) })
	}
}

func (s *Script) ids(names string) (ids []ring.Node) {
	for name := range strings.SplitSeq(names, ",") {
		ids = append(ids, s.node(name).id)
	}
	return ids
}
