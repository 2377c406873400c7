package register

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// store applies changes in sequence, at stamps 10, 20, and so on.
type store struct {
	t *testing.T
	v Value
	n uint64
}

// large compares long data in one step. Comparing it byte by byte takes half a minute.
var large = cmp.FilterValues(func(a, b []byte) bool { return len(a) > 1<<16 && len(b) > 1<<16 }, cmp.Comparer(bytes.Equal))

func (s *store) do(c Change) Result {
	s.t.Helper()
	s.n += 10
	w := Past{Write: Ballot{s.n, 1}, Op: Ballot{s.n - 1, 1}}
	next, changed, res := c.Apply(s.v, w)
	if !changed {
		if diff := cmp.Diff(s.v, next, large); diff != "" {
			s.t.Fatalf("%v reported no change, but the value differs: %s", c.Kind, diff)
		}
		return res
	}
	if next.Write() != w.Write {
		s.t.Fatalf("%v: the last write is %v", c.Kind, next.Write())
	}
	// The value must survive the codec.
	cell, err := DecodeCell(AppendCell(nil, &Cell{Accepted: w.Write, Value: next}))
	if err != nil {
		s.t.Fatal(err)
	}
	s.v = cell.Value
	if diff := cmp.Diff(next, s.v, large); diff != "" {
		s.t.Fatal(diff)
	}
	return res
}

func (s *store) is(live bool, data string, index, stamp uint64) {
	s.t.Helper()
	if s.v.Live != live || string(s.v.Data) != data || s.v.Index() != index || s.v.Stamp() != stamp {
		s.t.Fatalf("live %v, %q, index %d, stamp %d; want %v, %q, %d, %d", s.v.Live, s.v.Data, s.v.Index(), s.v.Stamp(), live, data, index, stamp)
	}
}

var (
	txn1 = TxnID{Start: Ballot{1, 1}}
	txn2 = TxnID{Start: Ballot{2, 1}, Attempt: 3}
)

// TestIntent checks that the visible index changes only when an intent is applied, and then becomes the
// stamp at which the intent was placed.
func TestIntent(t *testing.T) {
	s := &store{t: t}
	told := s.do(Change{Kind: Put, Data: []byte("a"), Flags: 1, Tell: true}) // at 10
	if want := (Value{Live: true, Flags: 1, Create: 10, Hidden: true, Shown: 10}); cmp.Diff(want, told.Value) != "" {
		t.Fatalf("%+v", told.Value)
	}
	s.is(true, "a", 10, 10)
	res := s.do(Change{Kind: Place, Txn: txn1, Data: []byte("b"), If: true, Index: 10}) // at 20
	s.is(true, "a", 10, 10)
	if res.Outcome != Done || res.Index != 20 || res.Value.Create != 10 || !res.Value.Live {
		t.Fatalf("%+v", res)
	}
	if again := s.do(Change{Kind: Place, Txn: txn1, Data: []byte("b"), If: true, Index: 10}); cmp.Diff(res, again) != "" {
		t.Fatalf("again: %+v", again)
	}
	for _, c := range []Change{{Kind: Put}, {Kind: Delete}, {Kind: Pop}, {Kind: Place, Txn: txn2}, {Kind: Put, Over: Ended{Txn: txn2, Committed: true}}} {
		if res := s.do(c); res.Outcome != Held || res.Index != 10 || res.Value.Intent.Txn != txn1 || res.Value.Data != nil {
			t.Fatalf("%v: %+v", c.Kind, res)
		}
	}
	s.do(Change{Kind: Resolve, Over: Ended{Txn: txn2, Committed: true}})
	if s.v.Intent == nil {
		t.Fatal("another transaction's intent was resolved")
	}
	s.do(Change{Kind: Resolve, Over: Ended{Txn: txn1}})
	s.is(true, "a", 10, 10)
	stamp := s.n + 10
	s.do(Change{Kind: Place, Txn: txn1, Data: []byte("c"), Flags: 3})
	s.do(Change{Kind: Resolve, Over: Ended{Txn: txn1, Committed: true}})
	s.is(true, "c", stamp, stamp)
	if s.v.Create != 10 || s.v.Flags != 3 || s.v.Intent != nil {
		t.Fatalf("%+v", s.v)
	}
	if res := s.do(Change{Kind: Place, Txn: txn2, If: true, Index: stamp - 1}); res.Outcome != Refused || res.Index != stamp {
		t.Fatalf("%+v", res)
	}
	// A deletion, over an intent that is applied in the same change.
	del := s.n + 10
	s.do(Change{Kind: Place, Txn: txn1, Remove: true})
	if res := s.do(Change{Kind: Place, Txn: txn2, Data: []byte("d"), If: true, Over: Ended{Txn: txn1, Committed: true}}); res.Outcome != Done || res.Value.Create != s.n {
		t.Fatalf("%+v", res)
	}
	s.is(false, "", 0, del)
	if s.v.IsTombstone() {
		t.Fatal("a deleted key with an intent counts as a tombstone")
	}
	// A direct write, over an intent that the same change removes.
	s.do(Change{Kind: Put, Data: []byte("e"), If: true, Over: Ended{Txn: txn2}})
	s.is(true, "e", s.n, s.n)
	if s.v.Create != s.n {
		t.Fatalf("%+v", s.v)
	}
}

// TestInvisibleChanges covers changes that hosts cannot see.
func TestInvisibleChanges(t *testing.T) {
	s := &store{t: t}
	s.do(Change{Kind: Place, Txn: txn1, Remove: true}) // deletes a missing key
	s.is(false, "", 0, 0)
	s.do(Change{Kind: Resolve, Over: Ended{Txn: txn1, Committed: true}})
	s.is(false, "", 0, 0)
	if !s.v.IsTombstone() {
		t.Fatal("the value is not a collectable tombstone")
	}
	s.do(Change{Kind: Put, Data: []byte("a")})
	at := s.n
	s.do(Change{Kind: Place, Txn: txn1, Guard: true, If: true, Index: at})
	s.do(Change{Kind: Resolve, Over: Ended{Txn: txn1, Committed: true}})
	s.is(true, "a", at, at)
	s.do(Change{Kind: Place, Txn: txn1, Remove: true})
	del := s.n
	s.do(Change{Kind: Delete, Over: Ended{Txn: txn1, Committed: true}}) // nothing left to delete
	s.is(false, "", 0, del)
	// A key whose lineage records only the floor below which it was forgotten.
	s.v = Value{Lineage: []Past{{Write: Ballot{5, 1}}}}
	s.is(false, "", 0, 0)
}

// TestHoldingIsKept checks that writes and intents without Take keep the holder, and that a lock's token is
// the index of the change that acquired it.
func TestHoldingIsKept(t *testing.T) {
	s := &store{t: t}
	s.do(Change{Kind: Put, Data: []byte("a"), Take: true, Holding: Holding{Session: "s", Holders: 1}})
	want := Holding{Session: "s", Holders: 1, Token: 10}
	s.do(Change{Kind: Put, Data: []byte("b"), Alive: "s"})
	s.do(Change{Kind: Place, Txn: txn1, Data: []byte("c"), Alive: "s"})
	s.do(Change{Kind: Resolve, Over: Ended{Txn: txn1, Committed: true}})
	if s.v.Holding != want {
		t.Fatalf("%+v", s.v.Holding)
	}
	res := s.do(Change{Kind: Place, Txn: txn1, Take: true, Holding: Holding{Session: "z", Holders: 2}, Alive: "s"})
	if now, then := s.v.HolderSessions(); now != "s" || then != "z" {
		t.Fatalf("Names returned %q and %q", now, then)
	}
	if res.Value.Holding != (Holding{Session: "z", Holders: 2, Token: s.n}) {
		t.Fatalf("%+v", res)
	}
	s.do(Change{Kind: Resolve, Over: Ended{Txn: txn1, Committed: true}})
	if s.v.Holding != res.Value.Holding {
		t.Fatalf("%+v", s.v.Holding)
	}
	s.do(Change{Kind: Put, Fresh: true, Alive: "z"})
	if s.v.Holding != (Holding{}) || s.v.Create != s.n {
		t.Fatalf("%+v", s.v)
	}
	s.do(Change{Kind: Put, Take: true, Holding: Holding{Session: "s", Holders: 3}})
	// A key that is deleted and recreated in one transaction loses its holder.
	s.do(Change{Kind: Place, Txn: txn1, Data: []byte("d"), Fresh: true, Alive: "s"})
	at := s.n
	s.do(Change{Kind: Resolve, Over: Ended{Txn: txn1, Committed: true}})
	if s.v.Holding != (Holding{}) || s.v.Create != at {
		t.Fatalf("%+v", s.v)
	}
}

func TestOversized(t *testing.T) {
	s := &store{t: t}
	s.do(Change{Kind: Put, Data: make([]byte, MaxCellData/2)})
	if res := s.do(Change{Kind: Place, Txn: txn1, Data: make([]byte, MaxCellData/2+1)}); res.Outcome != Oversized || s.v.Intent != nil {
		t.Fatalf("%v", res.Outcome)
	}
	if res := s.do(Change{Kind: Place, Txn: txn1, Data: make([]byte, MaxCellData/2)}); res.Outcome != Done || s.v.Size() != MaxCellData {
		t.Fatalf("%v", res.Outcome)
	}
}

// TestStatus checks that a status moves from pending to one final state, and that it counts nudges only if
// the transaction validates.
func TestStatus(t *testing.T) {
	keys := []string{"", "a", strings.Repeat("k", 300)}
	begin := func(validates bool) *store {
		s := &store{t: t}
		st := Status{State: Pending, Validates: validates, Keys: keys}
		s.do(Change{Kind: Put, Data: AppendStatus(nil, &st), If: true})
		return s
	}
	is := func(s *store, c Change, want Status) {
		t.Helper()
		res := s.do(c)
		got, err := StatusOf(&res.Value)
		if want.State != Absent {
			want.Keys = keys
		}
		if diff := cmp.Diff(want, got); diff != "" || err != nil {
			t.Fatalf("%v: %s %v", c.Kind, diff, err)
		}
	}
	s := begin(true)
	is(s, Change{Kind: Nudge}, Status{State: Pending, Validates: true, Nudges: 1})
	is(s, Change{Kind: Commit}, Status{State: Pending, Validates: true, Nudges: 1})
	is(s, Change{Kind: Commit, Index: 1}, Status{State: Committed, Validates: true, Nudges: 1})
	is(s, Change{Kind: Abort, Txn: txn1}, Status{State: Committed, Validates: true, Nudges: 1})
	is(s, Change{Kind: Nudge}, Status{State: Committed, Validates: true, Nudges: 1})
	s = begin(false)
	is(s, Change{Kind: Nudge}, Status{State: Pending})
	is(s, Change{Kind: Abort, Txn: txn2}, Status{State: Aborted, By: txn2})
	is(s, Change{Kind: Commit}, Status{State: Aborted, By: txn2})
	s = begin(true)
	is(s, Change{Kind: Beat}, Status{State: Pending, Validates: true, Beats: 1})
	is(s, Change{Kind: Nudge}, Status{State: Pending, Validates: true, Beats: 1, Nudges: 1})
	is(s, Change{Kind: Beat}, Status{State: Pending, Validates: true, Beats: 2, Nudges: 1})
	is(s, Change{Kind: Commit, Index: 1}, Status{State: Committed, Validates: true, Beats: 2, Nudges: 1})
	is(s, Change{Kind: Beat}, Status{State: Committed, Validates: true, Beats: 2, Nudges: 1})
	s = &store{t: t}
	for _, kind := range []Kind{Nudge, Commit, Abort, Beat} {
		is(s, Change{Kind: kind}, Status{})
	}
	if s.v.Write() != (Ballot{}) {
		t.Fatalf("something was written: %+v", s.v)
	}
	good := AppendStatus(nil, &Status{State: Pending, By: txn2, Keys: keys})
	for n := range good {
		if _, err := StatusOf(&Value{Live: true, Data: good[:n]}); err == nil {
			t.Errorf("the first %d of %d bytes were accepted as a status", n, len(good))
		}
	}
	for _, bad := range [][]byte{append(bytes.Clone(good), 0), append([]byte{9}, good[1:]...)} {
		if _, err := StatusOf(&Value{Live: true, Data: bad}); err == nil {
			t.Errorf("%x was accepted as a status", bad[:3])
		}
		s := &store{t: t, v: Value{Live: true, Data: bad}}
		if s.do(Change{Kind: Abort}); !bytes.Equal(s.v.Data, bad) {
			t.Error("an invalid status was changed")
		}
	}
}

func TestTxnID(t *testing.T) {
	old, young := TxnID{Start: Ballot{1, 9}, Attempt: 7}, TxnID{Start: Ballot{2, 1}}
	if !old.Older(young) || young.Older(old) || old.Older(old) || !young.Older(TxnID{Start: young.Start, Attempt: 1}) {
		t.Error("IDs must be ordered by start, then by attempt")
	}
	for _, id := range []TxnID{{}, old, young, {Start: Ballot{MaxTime, 1<<64 - 1}, Attempt: 1<<32 - 1}} {
		if want := fmt.Sprintf("\x00txn/%014x-%016x-%x", id.Start.Time, uint64(id.Start.Node), id.Attempt); id.Key() != want {
			t.Errorf("the status key is %q, but released versions use %q", id.Key(), want)
		}
		if got, ok := ParseTxnKey(id.Key()); !ok || got != id {
			t.Errorf("%q is read as %v, %v", id.Key(), got, ok)
		}
	}
	for _, n := range []int{0, 1, 1 << 20} {
		key := young.PartKey(n)
		if got, ok := ParseTxnPart(key); !ok || got != young {
			t.Errorf("%q is read as a part of %v, %v", key, got, ok)
		}
		if _, ok := ParseTxnKey(key); ok {
			t.Errorf("%q was parsed as a status key", key)
		}
	}
	for _, key := range []string{"", old.Key(), old.Key() + "/", old.Key() + "/01", old.Key() + "/1/1", "k/1", old.Key()[1:] + "/1"} {
		if id, ok := ParseTxnPart(key); ok {
			t.Errorf("%q was parsed as a part of %v", key, id)
		}
	}
	for _, key := range []string{"", "\x00txn/", "txn/1-2-3", "\x00txn/1-2-3", old.Key() + "0x", strings.ToUpper(old.Key()), "\x00txn/20000000000000-0000000000000001-0"} {
		if id, ok := ParseTxnKey(key); ok {
			t.Errorf("%q was parsed as %v", key, id)
		}
	}
}

// The outcome of one attempt, which may arrive late, says nothing about the intent of the next attempt.
func TestIntentOutlivesEarlierAttempt(t *testing.T) {
	retry := TxnID{Start: txn1.Start, Attempt: txn1.Attempt + 1}
	s := &store{t: t}
	s.do(Change{Kind: Place, Txn: retry, Data: []byte("a")}) // at 10
	s.do(Change{Kind: Resolve, Over: Ended{Txn: txn1}})
	if res := s.do(Change{Kind: Put, Data: []byte("b"), Over: Ended{Txn: txn1}}); res.Outcome != Held {
		t.Fatalf("a write over the intent of the retry: %v", res.Outcome)
	}
	s.do(Change{Kind: Resolve, Over: Ended{Txn: retry, Committed: true}})
	s.is(true, "a", 10, 10)
}

func TestIntentThatChangesNothingKeepsTheIndex(t *testing.T) {
	for data, want := range map[string]uint64{"same": 10, "other": 20} {
		s, id := &store{t: t}, TxnID{Start: Ballot{5, 1}}
		s.do(Change{Kind: Put, Data: []byte("same")})
		placed := s.do(Change{Kind: Place, Txn: id, Data: []byte(data), MayKeepIndex: true})
		if rival := s.do(Change{Kind: Delete}); rival.Outcome != Held {
			t.Errorf("%s: a rival's delete ended as %v", data, rival.Outcome)
		}
		s.do(Change{Kind: Resolve, Over: Ended{Txn: id, Committed: true}})
		if placed.Index != want || s.v.Index() != want || string(s.v.Data) != data {
			t.Errorf("%s: the intent promised index %d, and left %q at %d; want %d", data, placed.Index, s.v.Data, s.v.Index(), want)
		}
	}
}
