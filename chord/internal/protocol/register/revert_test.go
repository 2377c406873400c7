package register

import (
	"testing"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// TestRevert checks that a dead write is replaced by its Undo cell without lowering the promise, and that
// other writes stay.
func TestRevert(t *testing.T) {
	base := Cell{Accepted: Ballot{wall - 9, 1}, Value: Value{Live: true, Data: []byte("base"), Lineage: []Past{{Write: Ballot{wall - 9, 1}}}}}
	sealed := Attempt{5, 1}
	for _, tt := range []struct {
		name string
		undo Cell
		by   []ring.Node // members in the seal
		want string
	}{
		{"a dead write", base, nil, "base"},
		{"a dead write to a new key", Cell{}, nil, ""},
		{"a write that the seal keeps", base, []ring.Node{0}, "late"},
	} {
		a := newHarness(t, Config{})
		e := FenceEntry{Key: "l", Try: sealed, Sealed: sealed, By: tt.by}
		for i := range e.By {
			e.By[i] = a.cfg.Self
		}
		late := Ballot{wall + 9, a.peers[0]}
		a.disk.byKey["k"] = Cell{Accepted: late, Value: Value{
			Live: true, Data: []byte("late"), Lineage: []Past{{Write: late}}, Tags: []Tag{{Fence: Fence{"l", 3}}}, Undo: &tt.undo,
		}}
		a.do(func() { a.Fence(a.now, []FenceEntry{e}) })
		a.do(func() { a.Revert(a.now, 1, "k") })
		c := a.disk.byKey["k"]
		if len(a.got) != 1 || a.got[0].Outcome != Done || string(c.Value.Data) != tt.want {
			t.Errorf("%s: %+v, %+v", tt.name, a.got, c)
		}
		if a.acceptor.promised("k", c.Accepted).Less(late) {
			t.Errorf("%s: the promise was lowered", tt.name)
		}
	}
}
