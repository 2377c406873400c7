package restart

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// fakeMember is a Member in simulated time.
type fakeMember struct {
	conf  *ring.Configuration
	now   time.Duration
	alive []ring.ID
	// answersAt maps the members that answer to the time from which they do.
	answersAt map[ring.ID]time.Duration
	seen      map[ring.ID]Seen
	// cut lists the members that are connected but do not answer. Asking one takes a second, after which
	// gossip no longer considers it alive.
	cut     []ring.ID
	outcome string
}

func (m *fakeMember) Now() time.Duration                 { return m.now }
func (m *fakeMember) Configuration() *ring.Configuration { return m.conf }
func (m *fakeMember) Alive() []ring.ID                   { return m.alive }
func (m *fakeMember) DirState() DirState                 { return DirState{Boot: 2} }
func (m *fakeMember) Open() error                        { return nil }
func (m *fakeMember) Admit() error                       { return m.end("admitted") }

func (m *fakeMember) Rejected(ring.ID, *StaleError) error { return m.end("rejected") }

func (m *fakeMember) end(outcome string) error {
	m.outcome = fmt.Sprintf("%s at %v", outcome, m.now)
	return context.Canceled
}

func (m *fakeMember) Ask(members []ring.ID) (map[ring.ID]Seen, error) {
	answers := map[ring.ID]Seen{}
	for id, at := range m.answersAt {
		if at <= m.now && slices.Contains(members, id) {
			answers[id] = m.seen[id]
		}
	}
	if len(m.cut) > 0 {
		m.now += time.Second
		m.alive = slices.DeleteFunc(slices.Clone(m.alive), func(id ring.ID) bool { return slices.Contains(m.cut, id) })
	}
	return answers, nil
}

func (m *fakeMember) Sleep(d time.Duration) error {
	if m.now += d; m.now >= time.Minute {
		return m.end("waiting")
	}
	return nil
}

// TestRejoin checks when a member is admitted. Each member has one letter in zones and one in peers:
//
//	S  the rejoining member
//	+  answers at once
//	-  is down
//	?  is alive according to gossip, but never answers
//	/  is cut off just after it has connected
//	!  answers after two seconds, and knows of a later incarnation
func TestRejoin(t *testing.T) {
	for _, c := range []struct{ zones, peers, want string }{
		{"", "S++++", "admitted at 0s"},
		{"", "S++--", "admitted at 1.05s"},
		{"", "S++??", "admitted at 3.05s"},
		{"", "S+++/", "admitted at 1s"},
		{"", "S+---", "waiting at 1m0s"},
		{"", "S++-!", "rejected at 2s"},
		{"", "-----S+++", "waiting at 1m0s"},
		{"aabc", "--S+", "admitted at 1.05s"},
		{"aabc", "-+S-", "waiting at 1m0s"},
		{"aaabc", "---S+", "admitted at 1.05s"},
		{"aaabc", "---S-", "waiting at 1m0s"},
		{"aaaaabbcc", "-----S+++", "admitted at 1.05s"},
		{"aaaaabbcc", "-----S++-", "waiting at 1m0s"},
		{"aaaaabbcc", "----!S+++", "rejected at 2s"},
		{"aaaaabbcc", "S++++----", "admitted at 1.05s"},
	} {
		t.Run(c.zones+c.peers, func(t *testing.T) {
			m := &fakeMember{conf: &ring.Configuration{New: ring.Side{Replicas: 5}}, answersAt: map[ring.ID]time.Duration{}, seen: map[ring.ID]Seen{}}
			r := &Restart{Incarnation: Incarnation{Boot: 2}, Timeouts: DefaultTimeouts}
			for i, state := range c.peers {
				member := ring.Member{ID: ring.NodeID([]byte{byte(i)})}
				if c.zones != "" {
					member.Zone = c.zones[i : i+1]
				}
				m.conf.New.Members = append(m.conf.New.Members, member)
				switch state {
				case 'S':
					r.Self = member.ID
				case '+':
					m.answersAt[member.ID] = 0
				case '/':
					m.cut = append(m.cut, member.ID)
				case '!':
					m.answersAt[member.ID], m.seen[member.ID] = 2*time.Second, Seen{Last: Incarnation{Boot: 3}}
				}
				if state != 'S' && state != '-' {
					m.alive = append(m.alive, member.ID)
				}
			}
			require.ErrorIs(t, r.Rejoin(m), context.Canceled)
			require.Equal(t, c.want, m.outcome)
		})
	}
}

// TestEnoughDuringReplacement checks a ring change that replaces c with d. Members a and b cover both sides,
// but c and d may have admitted a later incarnation of a without b. Only the loss of a zone justifies that risk.
func TestEnoughDuringReplacement(t *testing.T) {
	for _, zones := range [][4]string{{}, {"x", "y", "y", "y"}, {"x", "y", "z", "z"}} {
		var m [4]ring.Member
		for i := range m {
			m[i] = ring.Member{ID: ring.NodeID([]byte{byte(i)}), Zone: zones[i]}
		}
		a, b, c, d := m[0], m[1], m[2], m[3]
		conf := &ring.Configuration{
			Old: &ring.Side{Replicas: 3, Members: []ring.Member{a, b, c}},
			New: ring.Side{Replicas: 3, Members: []ring.Member{a, b, d}},
		}
		require.Equal(t, c.Zone == "z", Enough(conf, a.ID, func(id ring.ID) bool { return id == b.ID }), "zones %q", zones)
		require.True(t, Enough(conf, a.ID, func(id ring.ID) bool { return id != d.ID }), "zones %q", zones)
	}
}

// growingRing returns six members, and the ring change in which the last three join.
func growingRing() ([]ring.Member, *ring.Configuration) {
	m := make([]ring.Member, 6)
	for i := range m {
		m[i].ID = ring.NodeID([]byte{byte(i)})
	}
	return m, &ring.Configuration{Old: &ring.Side{Replicas: 5, Members: m[:3]}, New: ring.Side{Replicas: 5, Members: m}}
}

func TestEnoughDuringGrowth(t *testing.T) {
	m, conf := growingRing()
	require.True(t, Enough(conf, m[0].ID, conf.Old.Has), "all of Old")
	require.False(t, Enough(conf, m[0].ID, func(id ring.ID) bool { return id == m[1].ID || id == m[3].ID }), "a majority of Old")
	conf.Old.Members = m[:1]
	require.True(t, Enough(conf, m[0].ID, func(ring.ID) bool { return false }), "the only member of Old")
	require.False(t, Enough(conf, m[1].ID, conf.Old.Has), "a joiner")
}

// lastingMember is a fakeMember that keeps running after it is admitted.
type lastingMember struct{ *fakeMember }

func (lastingMember) Admit() error { return nil }

func (m lastingMember) Sleep(d time.Duration) error {
	m.now += d
	return nil
}

func TestLateJoinerRejectsMemberThatOldAdmitted(t *testing.T) {
	m, conf := growingRing()
	env := lastingMember{&fakeMember{
		conf:      conf,
		answersAt: map[ring.ID]time.Duration{m[1].ID: 0, m[2].ID: 0, m[3].ID: time.Hour},
		seen:      map[ring.ID]Seen{m[3].ID: {Last: Incarnation{Boot: 3}}},
	}}
	r := &Restart{Self: m[0].ID, Incarnation: Incarnation{Boot: 2}, Timeouts: DefaultTimeouts}
	require.Error(t, r.Rejoin(env))
	require.True(t, r.admitted)
	require.Contains(t, env.outcome, "rejected")
}
