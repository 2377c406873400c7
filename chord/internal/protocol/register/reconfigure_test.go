package register

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// reconfigure moves the shard to a configuration with the given members.
func (a *harness) reconfigure(t *testing.T, epoch uint64, members ...int) {
	t.Helper()
	c := &ring.Configuration{RingID: ring.RingID(strings.Repeat("0", 32)), Epoch: epoch, Level: ring.Level, New: ring.Side{Replicas: 3}}
	for _, i := range members {
		c.New.Members = append(c.New.Members, ring.Member{ID: ring.NodeID(fmt.Appendf(nil, "member %d", i)), Name: fmt.Sprint(i), Tokens: 8})
	}
	c.Sort()
	if err := c.Validate(); err != nil {
		t.Fatal(err)
	}
	a.do(func() { a.Reconfigure(a.now, ring.NewPlacement(c)) })
}

// TestRaiseFloor checks that the shard takes over the promises of others once a durable mark covers them.
func TestRaiseFloor(t *testing.T) {
	a := newHarness(t, Config{})
	if b := a.Bound(); b != 0 {
		t.Fatalf("a fresh shard promised %d", b)
	}
	bound := wall + ticks(time.Minute)
	a.RaiseFloor(a.now, 7, bound)
	r := a.Ready()
	if len(r.Results) != 0 || len(r.Writes) != 1 || r.Writes[0].Mark == nil || r.Writes[0].Mark.HighWater < bound {
		t.Fatalf("before the mark is durable: %+v", r)
	}
	a.do(func() { a.Synced(a.now, r.Writes[0].Seq) })
	if len(a.got) != 1 || a.got[0].Token != 7 || a.got[0].Outcome != Done || a.Bound() != bound {
		t.Fatalf("%+v, bound %d", a.got, a.Bound())
	}
	// Nothing at or below the bound is promised again, and a lower bound does not undo it.
	a.do(func() { a.RaiseFloor(a.now, 8, bound-5) })
	a.do(func() {
		a.Step(a.now, a.peers[0], &Message{Kind: MsgPrepare, Key: "k", Epoch: 1, Round: 5, Time: bound, Ballot: Ballot{bound, a.peers[0]}})
	})
	if last := a.sent[len(a.sent)-1].Msg; last.Kind != MsgRefuse || last.Ballot != ceiling(bound) {
		t.Errorf("%+v", last)
	}
	a.do(func() {
		a.Step(a.now, a.peers[0], &Message{Kind: MsgPrepare, Key: "k", Epoch: 1, Round: 6, Time: bound + 1, Ballot: Ballot{bound + 1, a.peers[0]}})
	})
	if last := a.sent[len(a.sent)-1].Msg; last.Kind != MsgPromise || a.Bound() != bound+1 {
		t.Errorf("%+v, bound %d", last, a.Bound())
	}
	a.got = nil
	a.do(func() { a.RaiseFloor(a.now, 9, wall+ticks(time.Hour)) })
	if len(a.got) != 1 || a.got[0].Outcome != Drifted {
		t.Errorf("an hour ahead: %+v", a.got)
	}
}

// TestRaiseFloorCoversFences checks that a lock that a forced removal has lost cannot get a token below its
// surviving fence.
func TestRaiseFloorCoversFences(t *testing.T) {
	token := wall + ticks(time.Minute)
	fence := func(lock string, token uint64) FenceEntry {
		return FenceEntry{Key: lock, Try: Attempt{Token: token, Number: 1}}
	}
	for _, test := range []struct {
		name   string
		forced bool
		fences []FenceEntry
		want   uint64
	}{
		{"ordinary change", false, []FenceEntry{fence("a", token)}, wall},
		{"forced", true, []FenceEntry{fence("a", token-1), fence("b", token)}, token},
		{"older fence", true, []FenceEntry{fence("a", wall-1)}, wall},
		{"drop in progress", true, []FenceEntry{FenceDrop{}.Begin("a", token).Entry()}, token},
		{"beyond the drift limit", true, []FenceEntry{fence("a", token), fence("b", wall+ticks(time.Hour))}, token},
	} {
		t.Run(test.name, func(t *testing.T) {
			a := newHarness(t, Config{Fences: test.fences})
			if test.forced {
				a.do(func() { a.Reconfigure(a.now, ring.NewPlacement(a.placement.Configuration().Force(nil))) })
			}
			a.RaiseFloor(a.now, 7, wall)
			for r := a.Ready(); len(r.Writes) > 0; r = a.Ready() {
				a.Synced(a.now, r.Writes[len(r.Writes)-1].Seq)
			}
			if a.Bound() != test.want || a.Clock() != test.want {
				t.Errorf("bound %d and clock %d, want %d", a.Bound(), a.Clock(), test.want)
			}
		})
	}
}

func TestReconfigureToOldEpochPanics(t *testing.T) {
	a := newHarness(t, Config{})
	defer func() {
		if recover() == nil {
			t.Error("a shard went back to epoch 1")
		}
	}()
	a.reconfigure(t, 1, 0, 1, 2)
}

// TestReconfigureKeepsCallers moves a shard in each state to a configuration in which it is the only
// member. Every caller must get exactly one result.
func TestReconfigureKeepsCallers(t *testing.T) {
	for _, state := range states {
		a := state.make(t)
		if a.cfg.Cells == nil {
			continue // a client cannot be the only member
		}
		self := 0
		for i := range 3 {
			if ring.NodeID(fmt.Appendf(nil, "member %d", i)).Node() == a.cfg.Self {
				self = i
			}
		}
		before := len(a.got)
		busy := a.Busy()
		a.reconfigure(t, 2, self)
		a.after(time.Second)
		if a.Busy() != 0 || len(a.got) != before+busy || a.Epoch() != 2 {
			t.Errorf("%s: %d of %d were answered, %d are busy", state.name, len(a.got)-before, busy, a.Busy())
		}
		seen := map[uint64]bool{}
		for _, r := range a.got {
			if seen[r.Token] || r.Outcome == Unknown {
				t.Errorf("%s: %+v", state.name, r)
			}
			seen[r.Token] = true
		}
	}
}

// TestClearingVoidsHeldAndCopiedValues also checks that the ballots stay, and that hidden keys are spared.
func TestClearingVoidsHeldAndCopiedValues(t *testing.T) {
	a := newHarness(t, Config{})
	at := Ballot{wall, a.peers[0]}
	live := Cell{Accepted: at, Value: Value{Live: true, Data: []byte("v"), Lineage: []Past{{Write: at}}}}
	intent := Cell{Accepted: at, Value: Value{Intent: &Intent{}, Lineage: live.Value.Lineage}}
	a.disk.byKey["held"], a.disk.byKey["intent"], a.disk.byKey[DropKey] = live, intent, live

	conf := a.placement.Configuration().Restore("a restore" + ring.ClearingSuffix)
	a.do(func() { a.Reconfigure(a.now, ring.NewPlacement(conf)) })
	a.do(func() { a.Drop(a.now, 1, []string{"held", "intent", DropKey}) })
	a.do(func() { a.Adopt(a.now, 2, conf.Epoch, "copied", live) })

	for _, key := range []string{"held", "intent", "copied"} {
		if c := a.disk.byKey[key]; c.Accepted != at || !c.Value.IsTombstone() || c.Value.Data != nil {
			t.Errorf("%s: %+v", key, c)
		}
	}
	if c := a.disk.byKey[DropKey]; !c.Value.Live {
		t.Errorf("a hidden key was cleared: %+v", c)
	}
}
