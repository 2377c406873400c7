package reconfig

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

var began = time.Date(2026, 6, 1, 0, 0, 0, 0, time.UTC)

func member(name string) ring.Member { return ring.Member{ID: ring.NodeID([]byte(name)), Name: name} }

// TestDownTrackerIgnoresOwnPause checks that the time for which a member was paused does not count as downtime
// of others.
func TestDownTrackerIgnoresOwnPause(t *testing.T) {
	a, b := member("a"), member("b")
	conf := &ring.Configuration{New: ring.Side{Members: []ring.Member{a, b}}}
	there := map[ring.ID]bool{a.ID: true}
	var gone DownTracker
	now := began
	gone.Observe(now, conf, there, time.Second)
	for range 50 {
		gone.BeginWait(now)
		now = now.Add(200 * time.Millisecond)
		gone.Observe(now, conf, there, time.Second)
	}
	require.Equal(t, 10*time.Second, gone.Downtime(b.ID))
	require.Equal(t, []ring.Member{b}, gone.Members(&conf.New))
	gone.BeginWait(now)
	gone.Observe(now.Add(time.Minute), conf, there, time.Second)
	require.Equal(t, 10*time.Second, gone.Downtime(b.ID))
	there[b.ID] = true
	gone.Observe(now, conf, there, time.Second)
	require.Zero(t, gone.Downtime(b.ID))
}

// TestOnlyBlamedJoinerBacksOff checks that only the joiner that caused a rollback has to wait, and that its
// backoff doubles.
func TestOnlyBlamedJoinerBacksOff(t *testing.T) {
	old := ring.Side{Members: []ring.Member{member("a")}}
	joint := &ring.Configuration{Old: &old}
	joint.New.Members = append(joint.New.Members, member("a"))
	for i := range 2 {
		joint.New.Members = append(joint.New.Members, member(fmt.Sprint("j", i)))
	}
	d := New(Config{Timeouts: DefaultTimeouts})
	now := began
	for _, away := range []time.Duration{5 * time.Second, 10 * time.Second, 20 * time.Second} {
		d.blame(joint.New.Members[1:2])
		d.Entered(now, joint, joint.Finish(true))
		require.ErrorContains(t, d.Join(now, member("j0"), 1), fmt.Sprintf("it is tried again after %v", away))
		require.NoError(t, d.Join(now, member("j1"), 1))
		now = now.Add(away)
		require.NoError(t, d.Join(now, member("j0"), 1))
	}
}

// idleRing is a ring in which all members are alive and writes to the register fail.
type idleRing struct {
	conf *ring.Configuration
	now  time.Time
}

func (c *idleRing) Now() time.Time                         { return c.now }
func (c *idleRing) Current() *ring.Configuration           { return c.conf }
func (c *idleRing) Rank(*ring.Configuration) int           { return 0 }
func (c *idleRing) InMemory(ring.ID) bool                  { return false }
func (c *idleRing) CanRaiseLevel(*ring.Configuration) bool { return false }
func (c *idleRing) Enter(*ring.Configuration) error        { return errors.New("nothing was chosen") }

func (c *idleRing) Zones() map[ring.ID]string { return nil }

func (c *idleRing) ConfigurationAt(uint64) (*ring.Configuration, error) { return nil, nil }

func (c *idleRing) Alive() map[ring.ID]bool {
	there := map[ring.ID]bool{}
	for _, m := range c.conf.All() {
		there[m.ID] = true
	}
	return there
}

func (c *idleRing) PollProgress(conf *ring.Configuration) map[ring.ID]MemberProgress {
	answers := map[ring.ID]MemberProgress{}
	for _, m := range conf.All() {
		answers[m.ID] = MemberProgress{Epoch: conf.Epoch, Clean: true, Level: conf.Level}
	}
	return answers
}

func (c *idleRing) Read(QuorumKind, time.Duration) (*ring.Configuration, uint64, error) {
	return nil, 0, nil
}

func (c *idleRing) Write(QuorumKind, *ring.Configuration, uint64) (bool, error) {
	return false, errors.New("the ring changes")
}

func (c *idleRing) Impose(*ring.Configuration) []error { return nil }

type noLog struct{}

func (noLog) Info(string, ...any) {}
func (noLog) Warn(string, ...any) {}

// TestRemovalCanceledIfMemberAnswers checks that a member that was to be removed as dead stays in the ring
// if it has returned.
func TestRemovalCanceledIfMemberAnswers(t *testing.T) {
	a, b, c := member("a"), member("b"), member("c")
	r := &idleRing{&ring.Configuration{RingID: "00000000000000000000000000000001", Epoch: 1, Level: 1, New: ring.Side{Replicas: 3, Members: []ring.Member{a, b, c}}}, began}
	for i := range r.conf.New.Members {
		r.conf.New.Members[i].Tokens = 8
	}
	r.conf.Sort()
	d := New(Config{Self: a.ID, Level: 1, ReapAfter: time.Minute, Timeouts: DefaultTimeouts, Log: noLog{}})
	require.NoError(t, d.Step(r))
	require.NoError(t, d.Remove([]ring.ID{b.ID}))
	require.EqualError(t, d.Step(r), `"b" was not removed because it is responding`)
	r.now = r.now.Add(time.Minute)
	require.NoError(t, d.Step(r))
}

func TestMemberThatIsDownDoesNotHoldBackTheBaseLevel(t *testing.T) {
	r := newScriptedRing(t, five, true)
	r.Current().Level = 3
	r.down["a1"] = true
	r.run(time.Minute)
	require.Equal(t, ring.BaseLevel, r.chain[1].Level)
	require.Equal(t, r.chain[0].New, r.chain[1].New)
}
