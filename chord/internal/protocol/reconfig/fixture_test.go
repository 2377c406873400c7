package reconfig

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

const (
	reapAfter    = 3 * time.Minute
	stepInterval = 500 * time.Millisecond
)

// scriptedRing is the environment of one driver. A test decides which members are down and what they
// announce. Every write to the register succeeds, and live members copy their keys instantly.
type scriptedRing struct {
	t      *testing.T
	driver *Driver
	now    time.Time
	chain  []*ring.Configuration
	rank   int
	err    error // the result of the last step
	// joinErr is the answer to the last request to join.
	joinErr error

	// All maps are by name. A silent member does not answer, but gossip still reports it alive. A busy member
	// never finishes copying. gossiped overrides a member's setting in gossip.
	down, silent, busy, inMemory, stopping map[string]bool
	settings, gossiped                     map[string]string
	joiners                                []ring.Member
	// copying makes the busy members report progress.
	copying      bool
	incarnations int
}

// newScriptedRing returns a ring with the given members, such as "a1 a2 b1". The letter is the zone in a
// member's settings. The ring has those zones if zoned is set. The driver runs on the last member.
func newScriptedRing(t *testing.T, members string, zoned bool) *scriptedRing {
	r := &scriptedRing{
		t: t, now: began, down: map[string]bool{}, silent: map[string]bool{}, busy: map[string]bool{}, inMemory: map[string]bool{},
		stopping: map[string]bool{}, settings: map[string]string{}, gossiped: map[string]string{},
	}
	conf := &ring.Configuration{RingID: "00000000000000000000000000000001", Epoch: 1, Level: ring.Level, New: ring.Side{Replicas: 5}}
	var m ring.Member
	for name := range strings.FieldsSeq(members) {
		if m = r.newMember(name, name[:1]); !zoned {
			m.Zone = ""
		}
		conf.New.Members = append(conf.New.Members, m)
	}
	conf.Sort()
	require.NoError(t, conf.Validate())
	r.chain = append(r.chain, conf)
	r.driver = New(Config{Self: m.ID, BaseLevel: ring.BaseLevel, Level: ring.Level, ReapAfter: reapAfter, Timeouts: DefaultTimeouts, Log: noLog{}})
	return r
}

func (r *scriptedRing) newMember(name, zone string) ring.Member {
	r.incarnations++
	r.settings[name] = zone
	return ring.Member{ID: ring.NodeID(fmt.Append(nil, name, r.incarnations)), Name: name, Tokens: 8, Zone: zone}
}

// join starts nodes that keep asking to join.
func (r *scriptedRing) join(names string) {
	for name := range strings.FieldsSeq(names) {
		r.joiners = append(r.joiners, r.newMember(name, name[:1]))
	}
}

// set sets or clears a flag of the named members.
func set(flags map[string]bool, names string, to bool) {
	for name := range strings.FieldsSeq(names) {
		flags[name] = to
	}
}

func (r *scriptedRing) ids(names string) (ids []ring.ID) {
	for _, m := range r.Current().New.Members {
		if slices.Contains(strings.Fields(names), m.Name) {
			ids = append(ids, m.ID)
		}
	}
	return ids
}

// run steps the driver for a duration.
func (r *scriptedRing) run(d time.Duration) {
	for end := r.now.Add(d); r.now.Before(end); r.now = r.now.Add(stepInterval) {
		r.joiners = slices.DeleteFunc(r.joiners, func(m ring.Member) bool { return r.Current().Sides()[0].Has(m.ID) })
		for _, m := range r.joiners {
			r.joinErr = r.driver.Join(r.now, m, ring.Level)
		}
		if err := r.driver.Step(r); err != ErrNotDue {
			r.err = err
		}
	}
}

// settle runs long enough for any change that is not waiting for a timeout.
func (r *scriptedRing) settle() { r.run(5 * time.Second) }

// expect checks the result of every joint change so far, each as the sorted members with their zones. A zone
// is omitted if it is the first letter of the name.
func (r *scriptedRing) expect(changes ...string) {
	r.t.Helper()
	var got []string
	for i, conf := range r.chain {
		if i == 0 || !r.chain[i-1].Joint() {
			continue
		}
		var members []string
		for _, m := range conf.New.Members {
			members = append(members, strings.TrimSuffix(m.Name+"@"+m.Zone, "@"+m.Name[:1]))
		}
		slices.Sort(members)
		got = append(got, strings.Join(members, " "))
	}
	require.Equal(r.t, changes, got, "the last step returned: %v", r.err)
	require.False(r.t, r.Current().Joint(), "the last step returned: %v", r.err)
}

// isDown reports whether a member is down. A node that has joined under a dead member's name is not.
func (r *scriptedRing) isDown(m ring.Member) bool { return r.down[m.Name] && r.chain[0].New.Has(m.ID) }

func (r *scriptedRing) Now() time.Time                         { return r.now }
func (r *scriptedRing) Current() *ring.Configuration           { return r.chain[len(r.chain)-1] }
func (r *scriptedRing) Rank(*ring.Configuration) int           { return r.rank }
func (r *scriptedRing) CanRaiseLevel(*ring.Configuration) bool { return true }
func (r *scriptedRing) Impose(*ring.Configuration) []error     { return nil }

func (r *scriptedRing) InMemory(id ring.ID) bool {
	m, _ := r.Current().Member(id)
	return r.inMemory[m.Name]
}

func (r *scriptedRing) Alive() map[ring.ID]bool {
	alive := map[ring.ID]bool{}
	for _, m := range r.Current().All() {
		alive[m.ID] = !r.isDown(m)
	}
	return alive
}

func (r *scriptedRing) Zones() map[ring.ID]string {
	zones := map[ring.ID]string{}
	for _, m := range r.Current().All() {
		if zone, stale := r.gossiped[m.Name]; stale {
			zones[m.ID] = zone
		} else if !r.isDown(m) {
			zones[m.ID] = r.settings[m.Name]
		}
	}
	return zones
}

func (r *scriptedRing) PollProgress(conf *ring.Configuration) map[ring.ID]MemberProgress {
	answers := map[ring.ID]MemberProgress{}
	for _, m := range conf.All() {
		if !r.isDown(m) && !r.silent[m.Name] {
			a := MemberProgress{Epoch: conf.Epoch, Copied: !r.busy[m.Name], Clean: true, Level: ring.Level, Zone: r.settings[m.Name], Stopping: r.stopping[m.Name]}
			if r.copying && !a.Copied {
				a.Work = uint64(r.now.Unix())
			}
			answers[m.ID] = a
		}
	}
	return answers
}

func (r *scriptedRing) ConfigurationAt(epoch uint64) (*ring.Configuration, error) {
	return r.chain[epoch-1], nil
}

func (r *scriptedRing) Read(QuorumKind, time.Duration) (*ring.Configuration, uint64, error) {
	return r.Current(), r.Current().Epoch, nil
}

func (r *scriptedRing) Write(_ QuorumKind, conf *ring.Configuration, _ uint64) (bool, error) {
	return true, conf.Validate()
}

func (r *scriptedRing) Enter(conf *ring.Configuration) error {
	if conf.Epoch > r.Current().Epoch {
		r.driver.Entered(r.now, r.Current(), conf)
		r.chain = append(r.chain, conf)
	}
	return nil
}
