package ringsim

import (
	"errors"
	"fmt"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/cut"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// partialWriteRing is a ring of three members. At the cut, one of them had accepted a write that the others
// had not seen.
type partialWriteRing struct {
	by    *ring.Placement
	ahead ring.Node
	// now is the key's current value.
	now register.Value
}

// written returns a value whose lineage consists of writes at the given times, newest first.
func written(data string, at ...uint64) register.Value {
	v := register.Value{Live: true, Data: []byte(data)}
	for _, t := range at {
		v.Lineage = append(v.Lineage, register.Past{Write: register.Ballot{Time: t, Node: 1}, Op: register.OpID{Time: t - 1, Node: 1}})
	}
	return v
}

func (h partialWriteRing) Placement() *ring.Placement { return h.by }

func (h partialWriteRing) TombstonesRetained() bool { return true }

func (h partialWriteRing) Changed([]ring.Node) ([]string, error) { return nil, nil }

func (h partialWriteRing) ReadCurrent([]string) ([]register.Value, error) {
	return []register.Value{h.now}, nil
}

func (h partialWriteRing) Pages(requests map[ring.Node]*cut.PageRequest) map[ring.Node]*cut.PageReply {
	replies := map[ring.Node]*cut.PageReply{}
	for m, q := range requests {
		replies[m] = &cut.PageReply{}
		if q.Prefix != "k" {
			continue
		}
		c := register.Cell{Accepted: register.Ballot{Time: 10, Node: 1}, Value: written("old", 10)}
		if m == h.ahead {
			c = register.Cell{Accepted: register.Ballot{Time: 20, Node: 1}, Value: written("new", 20, 10)}
		}
		if err := replies[m].Add([]byte("k"), register.AppendCell(nil, &c), true); err != nil {
			panic(err)
		}
	}
	return replies
}

// checkPartialWriteAtCut checks that a cut excludes a write if a quorum of views shows that it was not
// chosen. Without such a quorum, the cut includes the write if it took effect later, and reports a write in
// flight.
func checkPartialWriteAtCut() error {
	conf := configuration(1, 3)
	by := ring.NewPlacement(conf)
	all := conf.Nodes()
	undone, done := written("old", 10), written("new", 20, 10)
	for _, c := range []struct {
		views int
		now   register.Value
		want  string
	}{{3, undone, "old"}, {3, done, "old"}, {2, undone, "old"}, {2, done, "new"}} {
		at, err := cut.Begin(partialWriteRing{by, all[1], c.now}, all[:c.views])
		if err != nil {
			return err
		}
		got := ""
		err = at.Each("k", true, func(it *cut.Item) error {
			got += string(it.Value.Data)
			return nil
		})
		if err != nil {
			return err
		}
		if got != c.want || at.SawInFlight != (c.views == 2) {
			return fmt.Errorf("the key holds %q now, and the cut has %q from %d views (write in flight: %v)", c.now.Data, got, c.views, at.SawInFlight)
		}
	}
	return nil
}

// pausingRing is a ring whose members all pause when they are asked to.
type pausingRing struct{ by *ring.Placement }

func (o pausingRing) Placement() *ring.Placement { return o.by }

func (o pausingRing) Pause() []ring.Node { return o.by.Configuration().Nodes() }

func (o pausingRing) Resume() []ring.Node { return o.by.Configuration().Nodes() }

// checkNoCutDuringRestore checks that a cut succeeds before a restore and fails during one.
func checkNoCutDuringRestore() error {
	conf := configuration(1, 3)
	if _, err := cut.PauseAll(pausingRing{ring.NewPlacement(conf)}); err != nil {
		return err
	}
	conf.Restoring = "a restore"
	if _, err := cut.PauseAll(pausingRing{ring.NewPlacement(conf)}); !errors.Is(err, cut.ErrRestoring) {
		return fmt.Errorf("a snapshot started during a restore (error: %v)", err)
	}
	return nil
}
