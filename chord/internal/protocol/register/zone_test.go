package register

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// dropTo discards the messages that are on their way to the given nodes.
func (a *harness) dropTo(nodes ...ring.Node) {
	a.sent = slices.DeleteFunc(a.sent, func(env Envelope) bool { return slices.Contains(nodes, env.To) })
}

// zonedRing is a ring of nine members in three zones.
type zonedRing struct {
	*ring.Configuration
	// lost holds the members of one zone.
	lost []ring.Node
}

func newZonedRing() zonedRing {
	r := zonedRing{Configuration: ringOf(9, 5)}
	r.Level = ring.Level
	for i := range r.New.Members {
		m := &r.New.Members[i]
		if m.Zone = fmt.Sprint("z", i%3); i%3 == 0 {
			r.lost = append(r.lost, m.ID.Node())
		}
	}
	return r
}

// keyWithOwners returns a key whose first owners are the given ones.
func (r zonedRing) keyWithOwners(t *testing.T, first ...ring.Node) string {
	p := ring.NewPlacement(r.Configuration)
	for i := range 10000 {
		key := fmt.Sprint("k", i)
		if g := p.Group(key); slices.Equal(g.Owners()[:len(first)], first) {
			return key
		}
	}
	t.Fatalf("no key has the first owners %v", first)
	return ""
}

// runWithout runs a change to its end, and returns how long it took. The silent nodes receive nothing, and
// all others answer at once.
func (a *harness) runWithout(t *testing.T, silent []ring.Node, key string, c Change) time.Duration {
	began := a.now.Mono
	a.got = nil
	a.do(func() { a.Submit(a.now, a.nextNumber(), key, c, time.Minute) })
	for len(a.got) == 0 {
		switch a.dropTo(silent...); {
		case len(a.sent) == 0:
			a.after(time.Millisecond)
		case a.sent[0].Msg.Kind == MsgForward:
			a.answerForward()
		default:
			a.answer()
		}
	}
	require.Equal(t, Done, a.got[0].Outcome)
	return a.now.Mono - began
}

// answerForward makes a proposer report that the first message in flight, a Forward, is done.
func (a *harness) answerForward() {
	env := a.sent[0]
	a.sent = a.sent[1:]
	a.do(func() {
		a.Step(a.now, env.To, &Message{Kind: MsgResult, Key: env.Msg.Key, Epoch: 1, Round: env.Msg.Round, Time: a.now.Wall, Result: &Result{Outcome: Done}})
	})
}

// proposerOf submits a put and returns the node that it is forwarded to.
func (a *harness) proposerOf(t *testing.T, key string) ring.Node {
	a.sent = nil
	a.do(func() { a.Submit(a.now, a.nextNumber(), key, Change{Kind: Put}, 0) })
	require.Equal(t, MsgForward, a.sent[0].Msg.Kind)
	to := a.sent[0].To
	a.answerForward()
	return to
}

// Until the failure detector reports them, the members of a lost zone are only silent. A writer must not
// wait for each of them in turn.
func TestSilentZoneCostsOneTimeout(t *testing.T) {
	r := newZonedRing()
	twice, other := r.keyWithOwners(t, r.lost[0], r.lost[1]), r.keyWithOwners(t, r.lost[2])
	for name, c := range map[string]Change{"put": {Kind: Put}, "identity": {Kind: Identity}} {
		t.Run(name, func(t *testing.T) {
			pause := func(silent []ring.Node) (total time.Duration) {
				a := newHarnessIn(r.Configuration, 77)
				for _, key := range []string{twice, twice, other} {
					total += a.runWithout(t, silent, key, c)
				}
				return total
			}
			oneMember := pause(r.lost[:1])
			require.Positive(t, oneMember)
			require.Equal(t, oneMember, pause(r.lost))
		})
	}
}

// All nodes should agree on a key's proposer, so a zone is avoided no longer than necessary.
func TestSilentZoneIsTriedAgain(t *testing.T) {
	r := newZonedRing()
	first, other := r.keyWithOwners(t, r.lost[0], r.lost[1]), r.keyWithOwners(t, r.lost[2])
	afterTimeout := func(silent []ring.Node) *harness {
		a := newHarnessIn(r.Configuration, 77)
		a.runWithout(t, silent, first, Change{Kind: Put})
		return a
	}

	t.Run("after a while", func(t *testing.T) {
		a := afterTimeout(r.lost)
		require.NotContains(t, r.lost, a.proposerOf(t, other))
		a.after(a.cfg.Avoid)
		require.Equal(t, r.lost[2], a.proposerOf(t, other))
	})
	t.Run("once one of its members answers", func(t *testing.T) {
		a := afterTimeout(r.lost[:1])
		require.Equal(t, r.lost[2], a.proposerOf(t, other))
		require.Equal(t, r.lost[1], a.proposerOf(t, first), "the member that timed out is still avoided")
	})
	t.Run("if no other owner is usable", func(t *testing.T) {
		a := afterTimeout(r.lost)
		a.SetSlow(slices.DeleteFunc(r.Nodes(), func(n ring.Node) bool { return slices.Contains(r.lost, n) }))
		require.Equal(t, r.lost[2], a.proposerOf(t, other))
	})
	t.Run("by its own members at once", func(t *testing.T) {
		a := newHarnessIn(r.Configuration, r.lost[1])
		a.runWithout(t, []ring.Node{r.lost[0], r.lost[2]}, r.keyWithOwners(t, r.lost[0], r.lost[2]), Change{Kind: Put})
		require.Equal(t, r.lost[2], a.proposerOf(t, other))
	})
}

// A caller whose deadline is shorter than the timeout of a forward also makes the shard avoid the zone.
func TestSilentZoneAfterCancel(t *testing.T) {
	r := newZonedRing()
	key := r.keyWithOwners(t, r.lost[0], r.lost[1])
	a := newHarnessIn(r.Configuration, 77)
	a.latency.forward = time.Second
	a.do(func() { a.Submit(a.now, 1, key, Change{Kind: Put}, 0) })
	a.after(a.cfg.ForwardMin)
	a.do(func() { a.Cancel(a.now, 1) })
	require.NotContains(t, r.lost, a.proposerOf(t, key))
}

// Without a zone, a round needs all remaining owners. If one of them rejects it, the next round should not
// wait for the timeout of this one.
func TestRejectedRoundDoesNotWaitForSilentZone(t *testing.T) {
	r := newZonedRing()
	a := newHarnessIn(r.Configuration, 77)
	a.do(func() { a.Submit(a.now, 1, r.keyWithOwners(t, r.lost[0], r.lost[1]), Change{Kind: Put}, 0) })
	a.after(a.cfg.ForwardMin)
	a.dropTo(r.lost...)
	require.Len(t, a.sent, 3)
	prepare := a.sent[0]
	a.dropTo(prepare.To)
	higher := Ballot{Time: prepare.Msg.Ballot.Time + 1, Node: 78}
	a.do(func() {
		a.Step(a.now, prepare.To, &Message{Kind: MsgRefuse, Key: prepare.Msg.Key, Epoch: 1, Round: prepare.Msg.Round, Time: higher.Time, Ballot: higher})
	})
	a.answer()
	rejected := a.now.Mono
	for len(a.got) == 0 {
		a.after(time.Millisecond)
		a.dropTo(r.lost...)
		a.answer()
	}
	require.Equal(t, Done, a.got[0].Outcome)
	require.Less(t, a.now.Mono-rejected, 2*a.cfg.Hedge)
}
