package register

import (
	"testing"
	"time"
)

// TestNewID checks that IDs grow and never exceed the durable mark, so that they are not issued again after
// a restart.
func TestNewID(t *testing.T) {
	a := newHarness(t, Config{})
	var last uint64
	for token := uint64(1); token <= 5000; token++ {
		a.got = nil
		a.do(func() { a.NewID(a.now, token) })
		if len(a.got) != 1 || a.got[0].Token != token || a.got[0].Outcome != Done || a.got[0].Index <= last {
			t.Fatalf("after %d: %+v", last, a.got)
		}
		last = a.got[0].Index
		if last > a.durableMark {
			t.Fatalf("ID %d is above the durable mark %d", last, a.durableMark)
		}
	}
}

// A caller that cancels while the mark is being synced gets exactly one result, immediately.
func TestCancelNewID(t *testing.T) {
	a := newHarness(t, Config{})
	a.NewID(a.now, 1)
	mark := a.Ready().Writes[0]
	a.do(func() { a.Cancel(a.now, 1) })
	if len(a.got) != 1 || a.got[0].Outcome != NoQuorum {
		t.Fatalf("before the sync: %+v", a.got)
	}
	a.do(func() { a.Synced(a.now, mark.Seq) })
	if len(a.got) != 1 {
		t.Fatalf("after the sync: %+v", a.got)
	}
}

// TestMarkOutrunsSlowSyncs lets the clock pass the usual step during each sync.
func TestMarkOutrunsSlowSyncs(t *testing.T) {
	a := newHarness(t, Config{})
	a.NewID(a.now, 1)
	for range 2 {
		a.now.Mono, a.now.Wall = a.now.Mono+5*time.Second, a.now.Wall+ticks(5*time.Second)
		a.Synced(a.now, a.Ready().Writes[0].Seq)
	}
	if got := a.Ready().Results; len(got) != 1 || got[0].Outcome != Done {
		t.Fatalf("after two syncs: %+v", got)
	}
}
