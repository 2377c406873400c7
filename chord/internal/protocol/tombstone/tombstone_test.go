package tombstone

import (
	"errors"
	"fmt"
	"testing"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// owners is a ring of members that answer immediately. has holds the tombstones of each. They adopt what
// they are sent, unless their disk is full.
type owners struct {
	has      map[ring.Node]map[string]bool
	full     map[ring.Node]bool
	short    ring.Node // this member's answers are too short
	maxBatch int       // size of the largest request
}

var errFull = errors.New("the disk is full")

func (o *owners) Forgettable(member ring.Node, of []Deletion) (epoch uint64, yes []bool, err error) {
	o.maxBatch = max(o.maxBatch, len(of))
	for _, t := range of {
		yes = append(yes, o.has[member][t.Key])
	}
	if member == o.short {
		yes = yes[1:]
	}
	return 1, yes, nil
}

func (o *owners) Send(member ring.Node, _ uint64, keys []string) error {
	if o.full[member] {
		return errFull
	}
	for _, key := range keys {
		o.has[member][key] = true
	}
	return nil
}

func (o *owners) Drop(member ring.Node, _ uint64, of []Deletion) error {
	for _, t := range of {
		delete(o.has[member], t.Key)
	}
	return nil
}

func (o *owners) Each(n int, do func(i int) error) error {
	for i := range n {
		if err := do(i); err != nil {
			return err
		}
	}
	return nil
}

// threeOwners returns a ring of three members that all own every key and hold all tombstones.
func threeOwners(t *testing.T, keys int) (*owners, *ring.Placement, []Deletion) {
	t.Helper()
	c := &ring.Configuration{RingID: "00000000000000000000000000000001", Epoch: 1, Level: ring.Level, New: ring.Side{Replicas: 3}}
	o := &owners{has: map[ring.Node]map[string]bool{}, full: map[ring.Node]bool{}}
	for i := range 3 {
		c.New.Members = append(c.New.Members, ring.Member{ID: ring.NodeID([]byte{byte(i)}), Name: fmt.Sprint(i), Tokens: 8})
	}
	c.Sort()
	if err := c.Validate(); err != nil {
		t.Fatal(err)
	}
	var old []Deletion
	for i := range keys {
		old = append(old, Deletion{Key: fmt.Sprint("k", i), Accepted: register.Ballot{Time: 5, Node: 5}})
	}
	for _, m := range c.New.Members {
		o.has[m.ID.Node()] = map[string]bool{}
		for _, d := range old {
			o.has[m.ID.Node()][d.Key] = true
		}
	}
	return o, ring.NewPlacement(c), old
}

// TestForgetMany checks that requests are batched, and that a tombstone that one member lacks is sent to it
// and collected with the rest.
func TestForgetMany(t *testing.T) {
	o, p, old := threeOwners(t, 2*MaxBatch+1)
	second := p.Configuration().New.Members[1].ID.Node()
	delete(o.has[second], "k0")
	forgotten, err := Forget(o, p, old)
	if err != nil || len(forgotten) != len(old) || o.maxBatch != MaxBatch {
		t.Fatalf("%d of %d forgotten, %d at a time: %v", len(forgotten), len(old), o.maxBatch, err)
	}
	for member, has := range o.has {
		if len(has) > 0 {
			t.Errorf("%v still has %d", member, len(has))
		}
	}
}

// An owner with a full disk blocks only the tombstones that it lacks.
func TestOwnerThatIsFull(t *testing.T) {
	o, p, old := threeOwners(t, 3)
	last := p.Configuration().New.Members[2].ID.Node()
	o.full[last] = true
	delete(o.has[last], "k1")
	forgotten, err := Forget(o, p, old)
	if !errors.Is(err, errFull) || len(forgotten) != 2 || forgotten[0].Key != "k0" || forgotten[1].Key != "k2" {
		t.Errorf("%v forgotten: %v", forgotten, err)
	}
}

// An answer with too few entries is ignored.
func TestAnswerThatIsTooShort(t *testing.T) {
	o, p, old := threeOwners(t, 3)
	o.short = p.Configuration().New.Members[0].ID.Node()
	if forgotten, err := Forget(o, p, old); err != nil || len(forgotten) != 0 {
		t.Errorf("%v forgotten: %v", forgotten, err)
	}
}
