package register

import "testing"

func TestOverloaded(t *testing.T) {
	a := newHarness(t, Config{MaxWaiting: 3})
	outcomes := func() (o []Outcome) {
		for _, r := range a.got {
			o = append(o, r.Outcome)
		}
		a.got = nil
		return o
	}
	for token := uint64(1); token <= 3; token++ {
		a.submit(token, Change{Kind: Put})
		a.do(func() { a.Read(a.now, 10+token, "k", false, 0) })
	}
	if got := outcomes(); len(got) != 0 || a.Busy() != 6 {
		t.Fatalf("%v, busy %d", got, a.Busy())
	}
	a.submit(4, Change{Kind: Put})
	a.do(func() { a.Read(a.now, 14, "k", false, 0) })
	if got := outcomes(); len(got) != 2 || got[0] != Overloaded || got[1] != Overloaded || a.Busy() != 6 {
		t.Fatalf("%v, busy %d", got, a.Busy())
	}
	// A forwarded operation is rejected with a Result message.
	a.sent = nil
	m := Message{Kind: MsgForward, Key: "k", Epoch: 1, Round: 9, Time: a.clock.Last(), Op: Ballot{a.clock.Last(), a.peers[0]}, Until: MaxTime, Change: &Change{Kind: Put}}
	a.do(func() { a.Step(a.now, a.peers[0], &m) })
	if len(a.sent) != 1 || a.sent[0].Msg.Kind != MsgResult || a.sent[0].Msg.Result.Outcome != Overloaded || a.sent[0].Msg.Round != 9 {
		t.Fatalf("%+v", a.sent)
	}
	// Ending an operation frees capacity.
	a.do(func() { a.Cancel(a.now, 13) })
	a.do(func() { a.Cancel(a.now, 3) })
	outcomes()
	a.submit(4, Change{Kind: Put})
	a.do(func() { a.Read(a.now, 14, "k", false, 0) })
	if got := outcomes(); len(got) != 0 || a.Busy() != 6 {
		t.Fatalf("%v, busy %d", got, a.Busy())
	}
}

// TestBatchBytes checks that a round carries at most maxBatchBytes and maxBatch changes, but always the
// first change.
func TestBatchBytes(t *testing.T) {
	of := func(n, size int) int {
		q := &queue{}
		for range n {
			q.ops = append(q.ops, &op{change: Change{Kind: Put, Data: make([]byte, size)}})
		}
		took := len(q.batch())
		if len(q.ops) != n-took {
			t.Errorf("%d left of %d, %d taken", len(q.ops), n, took)
		}
		return took
	}
	for _, tt := range []struct{ n, size, want int }{
		{1, 2 * maxBatchBytes, 1}, {3, 2 * maxBatchBytes, 1}, {3, maxBatchBytes/2 - 64, 2}, {maxBatch, 10, maxBatch}, {maxBatch + 1, 10, maxBatch},
	} {
		if got := of(tt.n, tt.size); got != tt.want {
			t.Errorf("of %d changes of %d bytes a round takes %d, want %d", tt.n, tt.size, got, tt.want)
		}
	}
}

// Replies to reads must not accumulate behind a stalled sync.
func TestAnswersToReadsDoNotPileUp(t *testing.T) {
	a := newHarness(t, Config{MaxWaiting: 3})
	seq := a.storeCell("k", Cell{Accepted: Ballot{wall, a.peers[0]}})
	a.Ready()
	for round := range uint64(10) {
		a.do(func() { a.Step(a.now, a.peers[0], &Message{Kind: MsgRead, Key: "k", Epoch: 1, Round: round + 1}) })
	}
	a.do(func() { a.Synced(a.now, seq) })
	if len(a.sent) != 3 {
		t.Fatalf("%d answers were kept", len(a.sent))
	}
}

// The Undo cell of the value that a fenced write replaces is discarded, so it does not count toward the limit.
func TestFencedWritesOfLargestValues(t *testing.T) {
	for _, offers := range []bool{false, true} {
		a := newHarness(t, Config{NoOffers: !offers})
		data := make([]byte, MaxCellData/2+1)
		for i, step := range []struct {
			size int
			want Outcome
		}{{MaxCellData / 2, Done}, {MaxCellData / 2, Done}, {MaxCellData / 2, Done}, {MaxCellData/2 + 1, Oversized}, {1, Done}} {
			a.got = nil
			a.submit(1, Change{Kind: Put, Data: data[:step.size], Fences: []Fence{{"l", 1}}})
			for len(a.sent) > 0 {
				a.answerWith(a.disk.byKey["k"])
			}
			if len(a.got) != 1 {
				t.Fatalf("offers %v, write %d: %d results", offers, i, len(a.got))
			}
			if got := a.got[0].Outcome; got != step.want {
				t.Errorf("offers %v, write %d of %d bytes: %v, want %v", offers, i, step.size, got, step.want)
			}
		}
	}
}

// TestResultWithinLineageLimit checks the result of a forwarded read that ends a full batch. It sees the
// batch's writes on top of the longest lineage, before the round trims them.
func TestResultWithinLineageLimit(t *testing.T) {
	a := newHarness(t, Config{})
	for token := range uint64(3 * maxBatch) { // the first has a round to itself
		a.submit(token, Change{Kind: Put})
	}
	a.do(func() {
		a.Step(a.now, a.peers[0], &Message{Kind: MsgForward, Key: "k", Epoch: 1, Round: 9, Change: &Change{Kind: Identity}})
	})
	for a.Busy() > 0 {
		a.answer()
	}
	reply := a.sent[len(a.sent)-1].Msg
	if m, err := DecodeMessage(AppendMessage(nil, &reply)); err != nil || m.Kind != MsgResult || !m.Result.Value.Live {
		t.Fatalf("%v: %v", m.Kind, err)
	}
}
