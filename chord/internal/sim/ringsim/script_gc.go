package ringsim

import (
	"slices"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/tombstone"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// forgetAll implements the command "forget-all". It runs tombstone.Forget for one tombstone, with the
// owners of the given epoch or, by default, of the node's epoch.
func (s *Script) forgetAll(pos []string, opt map[string]string) {
	a, key := s.node(pos[0]), pos[2]
	epoch := s.epochOf(a, opt)
	by := s.chain[slices.IndexFunc(s.chain, func(p *ring.Placement) bool { return p.Configuration().Epoch == epoch })]
	told, _ := tombstone.Forget(scriptGCEnv{s, a, number(pos[1])}, by, []tombstone.Deletion{{Key: key, Accepted: a.cells[key].Accepted}})
	if len(told) == 0 {
		s.printf("nobody is told to forget %s", key)
	}
}

// scriptGCEnv is the environment of tombstone.Forget in a script. Members reply immediately unless they are
// down or frozen.
type scriptGCEnv struct {
	script *Script
	caller *scriptNode
	token  uint64
}

func (r scriptGCEnv) at(member ring.Node, do func(a *scriptNode, now register.Now)) error {
	a := r.script.byID[member]
	if a.shard == nil || a.frozen {
		return errNoAnswer
	}
	r.script.input(a, do)
	return nil
}

func (r scriptGCEnv) Forgettable(member ring.Node, of []tombstone.Deletion) (epoch uint64, yes []bool, err error) {
	err = r.at(member, func(a *scriptNode, _ register.Now) {
		epoch = a.shard.Epoch()
		for _, t := range of {
			yes = append(yes, a.shard.Forgettable(epoch, t.Key, t.Accepted))
		}
	})
	return epoch, yes, err
}

func (r scriptGCEnv) Send(member ring.Node, epoch uint64, keys []string) error {
	return r.at(member, func(a *scriptNode, now register.Now) {
		for _, key := range keys {
			a.shard.Adopt(now, r.token, epoch, key, r.caller.cells[key])
		}
	})
}

func (r scriptGCEnv) Drop(member ring.Node, epoch uint64, of []tombstone.Deletion) error {
	return r.at(member, func(a *scriptNode, now register.Now) {
		for _, t := range of {
			a.shard.Forget(now, r.token, epoch, t.Key, t.Accepted)
		}
	})
}

func (r scriptGCEnv) Each(n int, do func(i int) error) (err error) {
	for i := range n {
		if e := do(i); err == nil {
			err = e
		}
	}
	return err
}
