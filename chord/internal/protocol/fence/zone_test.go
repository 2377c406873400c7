package fence

import (
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/sim/zonetest"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

var errDown = errors.New("no answer")

// outageRing is a ring without fenced writes in which some members do not answer. Its registers always work,
// and Sleep fails, so that a procedure makes one attempt.
type outageRing struct {
	DropRing
	zonetest.Outage
	placement *ring.Placement
	registers map[string]register.Value
	// bounded counts the calls of Each that are in progress, and waited the requests to members that are
	// down that were made within one.
	bounded, waited int
}

func newOutageRing(conf *ring.Configuration, o zonetest.Outage) *outageRing {
	return &outageRing{Outage: o, placement: ring.NewPlacement(conf), registers: map[string]register.Value{}}
}

func (r *outageRing) Placement() *ring.Placement { return r.placement }

func (r *outageRing) Read(key string) (register.Value, error) { return r.registers[key], nil }

func (r *outageRing) Change(key string, c register.Change) (register.Result, error) {
	r.registers[key] = register.Value{Live: c.Kind == register.Put, Data: c.Data}
	return register.Result{Outcome: register.Done}, nil
}

func (r *outageRing) Install(member ring.Node, e register.FenceEntry) (uint64, register.FenceEntry, error) {
	if r.Has(member) {
		r.waited += r.bounded
		return 0, register.FenceEntry{}, errDown
	}
	return r.placement.Configuration().Epoch, e, nil
}

func (r *outageRing) Confirm(member ring.Node, e register.FenceEntry) (uint64, register.FenceEntry, uint64, error) {
	epoch, known, err := r.Install(member, e)
	return epoch, known, 1, err
}

// Sum reports a difference in the bucket of the key "k", so that the members are asked to list it.
func (r *outageRing) Sum(member ring.Node, by []ring.Node, _ int) (uint64, []Sum, error) {
	sums := make([]Sum, register.FencedParts)
	if member == by[0] {
		sums[register.FencedPart("k")][0] = 1
	}
	return r.placement.Configuration().Epoch, sums, nil
}

func (r *outageRing) ListParts(ring.Node, string, []int, string) (Page, error) {
	return Page{Epoch: r.placement.Configuration().Epoch}, nil
}

func (r *outageRing) Each(n int, do func(i int) error) (err error) {
	r.bounded++
	defer func() { r.bounded-- }()
	for i := range n {
		err = errors.Join(err, do(i))
	}
	return err
}

func (r *outageRing) Sleep(time.Duration) error { return errDown }

func TestRaiseWithZoneDown(t *testing.T) {
	zonetest.EachOutage(t, func(t *testing.T, conf *ring.Configuration, o zonetest.Outage) {
		r := newOutageRing(conf, o)
		raised := Raise(r, "lock", 7)
		e, err := Load(r, "lock")
		require.NoError(t, err)
		if !o.Tolerated {
			require.ErrorContains(t, raised, "members installed the fence")
			require.Zero(t, e.Sealed)
			return
		}
		require.NoError(t, raised)
		require.EqualValues(t, 7, e.Sealed.Token)
		require.ElementsMatch(t, o.Up(conf), e.By)
	})
}

// While a ring adopts zones, Old still has none, and does not tolerate the loss of one.
func TestRaiseNeedsBothSides(t *testing.T) {
	conf := zonetest.Configuration(3, 3, 3)
	conf.Old = &zonetest.Configuration(3, 3, 3).New
	for i := range conf.Old.Members {
		conf.Old.Members[i].Zone = ""
	}
	zone := zonetest.Nodes(&ring.Configuration{New: conf.New}, "a")
	require.ErrorContains(t, Raise(newOutageRing(conf, zonetest.Outage{Down: zone}), "lock", 7), "only 6 of 9 members")
	require.NoError(t, Raise(newOutageRing(conf, zonetest.Outage{Down: zone[:2]}), "lock", 7))
}

func TestFinishDropWithZoneDown(t *testing.T) {
	zonetest.EachOutage(t, func(t *testing.T, conf *ring.Configuration, o zonetest.Outage) {
		r := newOutageRing(conf, zonetest.Outage{})
		require.NoError(t, Raise(r, "lock", 7))
		require.NoError(t, beginDrop(r, storedDrop{}, "lock", 7))
		r.Outage = o
		finished := FinishDrop(r, "lock")
		d, err := loadDrop(r)
		require.NoError(t, err)
		require.Equal(t, o.Tolerated, finished == nil, "%v", finished)
		require.Equal(t, !o.Tolerated, d.InProgress())
	})
}

type fanoutRing struct{ *outageRing }

func (fanoutRing) All(n int, do func(i int)) {
	for i := range n {
		do(i)
	}
}

// Requests that may time out must not queue behind each other in Each.
func TestFanoutAsksMembersThatAreDown(t *testing.T) {
	conf := zonetest.Configuration(7, 4, 4)
	r := fanoutRing{newOutageRing(conf, zonetest.Outage{Down: zonetest.Nodes(conf, "a")})}
	require.NoError(t, Raise(r, "lock", 7))
	require.ErrorContains(t, Drop(r, "lock", 7), "only 8 of 15 members answered")
	require.Zero(t, r.waited)
}

// damagedRing is a ring in which some members install a fence, but cannot list their cells.
type damagedRing struct {
	*outageRing
	damaged zonetest.Outage
}

func (r damagedRing) ListParts(member ring.Node, lock string, parts []int, after string) (Page, error) {
	if r.damaged.Has(member) {
		return Page{}, register.ErrUnreadable
	}
	return r.outageRing.ListParts(member, lock, parts, after)
}

func TestRaiseWithDamagedMembers(t *testing.T) {
	zonetest.EachOutage(t, func(t *testing.T, conf *ring.Configuration, o zonetest.Outage) {
		r := damagedRing{newOutageRing(conf, zonetest.Outage{}), o}
		raised := Raise(r, "lock", 7)
		require.Equal(t, o.Tolerated, raised == nil, "%v", raised)
		e, err := Load(r, "lock")
		require.NoError(t, err)
		if o.Tolerated {
			require.ElementsMatch(t, o.Up(conf), e.By)
		} else {
			require.Zero(t, e.Sealed)
		}
	})
}
