package register

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// cells is an in-memory store whose writes are durable immediately. It fails if broken is set.
type cells struct {
	byKey  map[string]Cell
	broken bool
}

func (c *cells) Load(key string) (Cell, error) {
	if c.broken {
		return Cell{}, errors.New("the disk is broken")
	}
	return c.byKey[key], nil
}

// wall is the wall clock of these tests.
var wall = Timestamp(time.Date(2026, 6, 1, 0, 0, 0, 0, time.UTC))

// harness drives one shard of a three-member ring in which every member owns every key. The test plays the
// other members.
type harness struct {
	*Shard
	disk  *cells
	now   Now
	peers []ring.Node
	sent  []Envelope
	got   []Result
	newer []ring.Node
}

// newPreparingHarness returns a primary whose rounds begin with a Prepare.
func newPreparingHarness(t testing.TB) *harness {
	t.Helper()
	return newHarness(t, Config{NoOffers: true})
}

func newHarness(t testing.TB, cfg Config) *harness {
	t.Helper()
	c := &ring.Configuration{RingID: ring.RingID(strings.Repeat("0", 32)), Epoch: 1, Level: ring.Level, New: ring.Side{Replicas: 3}}
	for i := range 3 {
		c.New.Members = append(c.New.Members, ring.Member{ID: ring.NodeID(fmt.Appendf(nil, "member %d", i)), Name: fmt.Sprint(i), Tokens: 8})
	}
	c.Sort()
	if err := c.Validate(); err != nil {
		t.Fatal(err)
	}
	p := ring.NewPlacement(c)
	g := p.Group("k")
	a := &harness{disk: &cells{byKey: map[string]Cell{}}, now: Now{Wall: wall}, peers: g.Owners()[1:]}
	if cfg.Self == 0 { // the primary of k
		cfg.Self, cfg.Cells = g.Owner(0), a.disk
	} else {
		a.peers = g.Owners()
	}
	cfg.Rand = rand.New(rand.NewPCG(1, 2))
	a.Shard = NewShard(cfg, p)
	return a
}

// do gives the shard an input and persists the resulting writes.
func (a *harness) do(input func()) {
	input()
	a.checkInvariants()
	for r := a.Ready(); !r.Empty(); r = a.Ready() {
		a.sent = append(a.sent, r.Messages...)
		a.got = append(a.got, r.Results...)
		a.newer = append(a.newer, r.Newer...)
		for _, w := range r.Writes {
			switch {
			case w.Drop:
				delete(a.disk.byKey, w.Key)
			case w.Mark == nil:
				a.disk.byKey[w.Key] = w.Cell
			}
			a.Synced(a.now, w.Seq)
		}
	}
	a.checkInvariants()
}

func (a *harness) submit(token uint64, c Change) {
	a.do(func() { a.Submit(a.now, token, "k", c, 0) })
}

func (a *harness) after(d time.Duration) {
	a.now.Mono += d
	a.now.Wall += ticks(d)
	a.do(func() { a.Tick(a.now) })
}

// answer makes every peer reply to its requests like an owner without cells.
func (a *harness) answer() { a.answerWith(Cell{}) }

// answerWith is like answer, for owners that hold cell.
func (a *harness) answerWith(cell Cell) {
	sent := a.sent
	a.sent = nil
	for _, env := range sent {
		m := Message{Key: env.Msg.Key, Epoch: 1, Round: env.Msg.Round, Time: env.Msg.Time, Ballot: env.Msg.Ballot, Next: env.Msg.Next, Digest: env.Msg.Digest}
		switch env.Msg.Kind {
		case MsgPrepare:
			m.Kind, m.Cell = MsgPromise, cell
		case MsgAccept, MsgOffer:
			m.Kind = MsgAccepted
		case MsgRead:
			m.Kind, m.Cell = MsgCell, cell
		default:
			continue
		}
		a.do(func() { a.Step(a.now, env.To, &m) })
	}
}

// states lists the states in which a shard may receive messages.
var states = []struct {
	name string
	make func(t testing.TB) *harness
}{
	{"fresh", func(t testing.TB) *harness { return newHarness(t, Config{}) }},
	{"offering", func(t testing.TB) *harness {
		a := newHarness(t, Config{})
		a.submit(1, Change{Kind: Put})
		return a
	}},
	{"preparing", func(t testing.TB) *harness {
		a := newPreparingHarness(t)
		a.submit(1, Change{Kind: Put})
		return a
	}},
	{"accepting", func(t testing.TB) *harness {
		a := newPreparingHarness(t)
		a.submit(1, Change{Kind: Put})
		a.answer()
		return a
	}},
	{"reserved", func(t testing.TB) *harness {
		a := newHarness(t, Config{})
		a.submit(1, Change{Kind: Put})
		a.answer()
		a.answer()
		return a
	}},
	{"indeterminate", func(t testing.TB) *harness {
		a := newPreparingHarness(t)
		a.submit(1, Change{Kind: Pop})
		a.submit(2, Change{Kind: Put})
		a.answer()
		a.answer()
		a.after(time.Second)
		a.after(time.Second)
		return a
	}},
	{"confirming", func(t testing.TB) *harness {
		a := newHarness(t, Config{})
		a.submit(1, Change{Kind: Identity})
		return a
	}},
	{"reading", func(t testing.TB) *harness {
		a := newHarness(t, Config{})
		a.do(func() { a.Read(a.now, 1, "k", false, 0) })
		return a
	}},
	{"reading all", func(t testing.TB) *harness {
		a := newHarness(t, Config{})
		a.do(func() { a.Read(a.now, 1, "k", false, 0) })
		a.after(45 * time.Millisecond)
		return a
	}},
	{"forwarding", func(t testing.TB) *harness {
		a := newHarness(t, Config{Self: 77})
		a.submit(1, Change{Kind: Put})
		return a
	}},
	{"client proposing", func(t testing.TB) *harness {
		a := newHarness(t, Config{Self: 77})
		a.submit(1, Change{Kind: Put})
		a.after(time.Second)
		return a
	}},
}

// nearby usually draws a number close to at, and occasionally any timestamp.
func nearby(t *rapid.T, at uint64, label string) uint64 {
	if rapid.IntRange(0, 9).Draw(t, label+"?") == 0 {
		return rapid.Uint64Range(0, MaxTime).Draw(t, label)
	}
	return min(at-8+rapid.Uint64Range(0, 16).Draw(t, label), MaxTime)
}

// plausibleMessage draws a message that roughly matches the shard's state.
func plausibleMessage(t *rapid.T, a *harness) Message {
	m := anyMessage(t)
	nodes := append([]ring.Node{a.cfg.Self, 5}, a.peers...)
	ballot := func(b *Ballot) {
		b.Time = nearby(t, a.clock.Last(), "time")
		b.Node = rapid.SampledFrom(nodes).Draw(t, "node")
	}
	m.Epoch = rapid.SampledFrom([]uint64{1, 1, 1, 1, 0, 2}).Draw(t, "epoch")
	m.Time = a.clock.Last() + rapid.Uint64Range(0, 1<<20).Draw(t, "ahead")
	m.Round = a.lastNumber - rapid.Uint64Range(0, 3).Draw(t, "round")
	for _, b := range []*Ballot{&m.Ballot, &m.Next, &m.Cell.Accepted, &m.Op, &m.Forgot, &m.Base} {
		if rapid.Bool().Draw(t, "near") {
			ballot(b)
		}
	}
	if m.Kind == MsgPromise || m.Kind == MsgAccepted || m.Kind == MsgDecline { // use the ballot of an existing round
		for _, r := range sortedKeys(a.rounds) {
			m.Ballot = a.rounds[r].ballot
		}
	}
	return m
}

// noPanic sends arbitrary messages, some with a flipped bit, to a shard in an arbitrary state. The shard
// must not panic, must send only decodable messages, and must never lower a promise.
func noPanic(t *rapid.T) {
	state := rapid.SampledFrom(states).Draw(t, "state")
	a := state.make(builder{})
	for range rapid.IntRange(1, 8).Draw(t, "messages") {
		m := plausibleMessage(t, a)
		b := AppendMessage(nil, &m)
		if rapid.IntRange(0, 3).Draw(t, "flip?") == 0 {
			b[rapid.IntRange(0, len(b)-1).Draw(t, "where")] ^= 1 << rapid.IntRange(0, 7).Draw(t, "bit")
		}
		m, err := DecodeMessage(b)
		if err != nil {
			continue
		}
		from := rapid.SampledFrom(append([]ring.Node{5}, a.peers...)).Draw(t, "from")
		before := a.acceptor.promised(m.Key, a.disk.byKey[m.Key].Accepted)
		a.do(func() { a.Step(a.now, from, &m) })
		if after := a.acceptor.promised(m.Key, a.disk.byKey[m.Key].Accepted); after.Less(before) {
			t.Fatalf("%v: promised %v, then %v", m.Kind, before, after)
		}
		a.after(time.Duration(rapid.IntRange(0, 200).Draw(t, "ms")) * time.Millisecond)
	}
	for _, env := range a.sent {
		if _, err := DecodeMessage(AppendMessage(nil, &env.Msg)); err != nil {
			t.Fatalf("%v: %v", env.Msg.Kind, err)
		}
	}
	// The messages must not have pushed the clock beyond the drift limit.
	if ahead := a.Clock(); ahead > a.now.Wall+ticks(DefaultMaxDrift)+1<<21 || a.durableMark > a.now.Wall+2*ticks(DefaultMaxDrift) && a.cfg.Cells != nil {
		t.Fatalf("in state %s the clock was driven to %v and the mark to %v", state.name, TimeOf(ahead), TimeOf(a.durableMark))
	}
}

// builder stands in for the test while a state is built. A failure there is a bug in the test itself.
type builder struct{ testing.TB }

func (builder) Helper()        {}
func (builder) Fatal(a ...any) { panic(fmt.Sprint(a...)) }

func TestShardStep(t *testing.T) { rapid.Check(t, noPanic) }

// FuzzShardStep is TestShardStep with coverage guidance.
func FuzzShardStep(f *testing.F) {
	rng := rand.New(rand.NewPCG(3, 4))
	for range 8 {
		seed := make([]byte, 8192)
		for i := range seed {
			seed[i] = byte(rng.Uint32())
		}
		f.Add(seed)
	}
	f.Fuzz(rapid.MakeFuzz(noPanic))
}

// TestSilentProposer checks that the forward timeout grows after late replies but not after missing ones,
// and that it stays within the caller's deadline. The next caller must avoid the silent proposer.
func TestSilentProposer(t *testing.T) {
	a := newHarness(t, Config{Self: 1})
	sent := func(key string, kind MessageKind) (all []Envelope) {
		for _, env := range a.sent {
			if env.Msg.Key == key && env.Msg.Kind == kind {
				all = append(all, env)
			}
		}
		return all
	}
	token := uint64(0)
	submit := func(key string, timeout time.Duration) {
		token++
		a.do(func() { a.Submit(a.now, token, key, Change{Kind: Put}, timeout) })
	}
	proposes := func(key string, within time.Duration) {
		t.Helper()
		submit(key, 2*time.Second)
		if asked := sent(key, MsgForward); len(asked) != 1 {
			t.Fatalf("want one forward, got %v", asked)
		}
		a.after(within)
		if len(sent(key, MsgPrepare)) == 0 {
			t.Errorf("still waiting for a silent proposer after %v", within)
		}
		a.after(time.Minute)
	}
	for range 10 {
		submit("silent", 0)
		a.after(time.Minute)
	}
	proposes("after silence", 200*time.Millisecond)

	for range 10 {
		a.sent = nil
		submit("late", 0)
		asked := sent("late", MsgForward)[0]
		a.after(time.Second)
		a.do(func() {
			a.Step(a.now, asked.To, &Message{Kind: MsgResult, Key: "late", Epoch: 1, Round: asked.Msg.Round, Time: a.now.Wall, Result: &Result{Outcome: Done}})
		})
		a.after(time.Minute)
	}
	submit("patient", 0)
	if a.after(time.Second); len(sent("patient", MsgPrepare)) > 0 {
		t.Errorf("the timeout did not adapt to replies that take a second")
	}
	a.after(time.Minute)
	proposes("after late answers", time.Second)

	for range 2 {
		submit("soon", 100*time.Millisecond)
		a.after(100 * time.Millisecond)
	}
	if asked := sent("soon", MsgForward); len(asked) != 2 || asked[0].To == asked[1].To {
		t.Errorf("both changes were forwarded to the same silent node: %v", asked)
	}
}

// TestIndeterminateCommit checks that the outcome of a commit is derived from the status even if the
// lineage no longer records it. A newer fence prevents a commit, but does not undo one.
func TestIndeterminateCommit(t *testing.T) {
	for _, tt := range []struct {
		state, want State
		fenced      bool
	}{
		{Pending, Committed, false}, {Committed, Committed, false}, {Aborted, Aborted, false},
		{Pending, Absent, true}, {Committed, Committed, true}, {Aborted, Aborted, true},
	} {
		a := newPreparingHarness(t)
		status := func(at uint64, state State) Cell {
			v := Value{Live: true, Create: at, Data: AppendStatus(nil, &Status{State: state})}
			for i := range uint64(maxLineage) {
				v.Lineage = append(v.Lineage, Past{Write: Ballot{Time: at - 2*i, Node: 9}, Op: Ballot{Time: at - 2*i - 1, Node: 9}})
			}
			return Cell{Accepted: Ballot{Time: at + 1, Node: 9}, Value: v}
		}
		held := status(wall, Pending) // held by all owners
		a.disk.byKey["k"] = held
		answer := func(accepts bool) {
			sent := a.sent
			a.sent = nil
			for _, env := range sent {
				m := Message{Key: "k", Epoch: 1, Round: env.Msg.Round, Time: max(env.Msg.Time, held.Accepted.Time), Ballot: env.Msg.Ballot, Next: env.Msg.Next}
				switch {
				case env.Msg.Kind == MsgPrepare:
					m.Kind, m.Cell = MsgPromise, held
				case env.Msg.Kind == MsgAccept && accepts:
					m.Kind, held = MsgAccepted, env.Msg.Cell
				default:
					continue
				}
				a.do(func() { a.Step(a.now, env.To, &m) })
			}
		}
		a.submit(1, Change{Kind: Commit, Fences: []Fence{{Key: "lock", Token: 1}}})
		answer(false)
		answer(false) // the Accepts get lost
		held = status(wall+ticks(time.Minute), tt.state)
		if tt.fenced {
			newer := Attempt{Token: 2, Number: 1}
			a.do(func() { a.Fence(a.now, []FenceEntry{{Key: "lock", Try: newer, Sealed: newer}}) })
		}
		for len(a.got) == 0 && a.now.Mono < time.Minute {
			a.after(100 * time.Millisecond)
			answer(true)
		}
		outcome := Done
		if tt.want == Absent {
			outcome = Fenced
		}
		if len(a.got) != 1 || a.got[0].Outcome != outcome {
			t.Fatalf("%+v: got results %+v", tt, a.got)
		}
		if s, err := StatusOf(&a.got[0].Value); err != nil || s.State != tt.want {
			t.Errorf("%+v: got state %v (%v)", tt, s.State, err)
		}
	}
}
