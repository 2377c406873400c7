package ringsim

import (
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/fence"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// partialFenceRing is an empty ring in which only some members install a fence.
type partialFenceRing struct {
	fence.Ring
	placement *ring.Placement
	silent    map[ring.Node]bool
}

func (partialFenceRing) Read(string) (register.Value, error) { return register.Value{}, nil }

func (partialFenceRing) Change(string, register.Change) (register.Result, error) {
	return register.Result{Outcome: register.Done}, nil
}

func (p partialFenceRing) Placement() *ring.Placement { return p.placement }

func (p partialFenceRing) Install(member ring.Node, e register.FenceEntry) (uint64, register.FenceEntry, error) {
	if p.silent[member] {
		return 0, register.FenceEntry{}, errNoAnswer
	}
	return p.placement.Configuration().Epoch, e, nil
}

func (p partialFenceRing) Sum(ring.Node, []ring.Node, int) (uint64, []fence.Sum, error) {
	return p.placement.Configuration().Epoch, make([]fence.Sum, register.FencedParts), nil
}

func (partialFenceRing) Each(n int, do func(int) error) (err error) {
	for i := range n {
		err = errors.Join(err, do(i))
	}
	return err
}

func (partialFenceRing) Sleep(time.Duration) error { return errDeadline }

// checkFenceNeedsQuorum checks that a fence is not in force while a quorum of some key's owners lacks it,
// even if most members of the ring have it.
func checkFenceNeedsQuorum() error {
	p := ring.NewPlacement(configuration(1, 5))
	owners := p.Group("k")
	r := partialFenceRing{placement: p, silent: map[ring.Node]bool{owners.Owner(0): true}}
	if err := fence.Raise(r, "lock", 2); err != nil {
		return err
	}
	r.silent[owners.Owner(1)] = true
	if fence.Raise(r, "lock", 2) == nil {
		return errors.New("a fence is in force although two of a key's three owners still accept older tokens")
	}
	return nil
}

func TestFenceNeedsEveryQuorum(t *testing.T) { require.NoError(t, checkFenceNeedsQuorum()) }
