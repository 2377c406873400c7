package feed

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

func TestWhichLogsSuffice(t *testing.T) {
	three, four, replaced := testConf(1, 0, 1, 2), testConf(1, 0, 1, 2, 3), testConf(3, 0, 1, 3)
	for name, tc := range map[string]struct {
		// confs are the configurations since the cursor's epoch.
		confs       []*ring.Configuration
		enough, few []int
	}{
		"a majority":                         {[]*ring.Configuration{three}, []int{0, 2}, []int{0}},
		"all but two of a large ring":        {[]*ring.Configuration{testConf(1, upTo(9)...)}, upTo(7), upTo(6)},
		"the old side of a joint ring":       {[]*ring.Configuration{three, jointConf(three, 0, 1, 3)}, []int{1, 2}, []int{1, 3}},
		"a majority of every epoch":          {[]*ring.Configuration{three, jointConf(three, 0, 1, 3), replaced}, []int{0, 1}, []int{0, 3}},
		"half of an earlier ring of four":    {[]*ring.Configuration{four, jointConf(four, 0, 1, 2), testConf(3, 0, 1, 2)}, []int{0, 1}, []int{0}},
		"only the new ring after a new call": {[]*ring.Configuration{replaced}, []int{0, 3}, []int{3}},
	} {
		last := len(tc.confs) - 1
		s := &step{conf: tc.confs[last], history: tc.confs[:last]}
		require.True(t, s.suffices(among(tc.enough...)), name)
		require.False(t, s.suffices(among(tc.few...)), name)
	}
}

func TestCheckRejectsCalls(t *testing.T) {
	scope := Scope{Prefix: "p/"}
	cursor := newCursor(testConf(2, 0, 1, 2), scope)
	restoring := func(conf *ring.Configuration) { conf.Restoring = "now" }
	for _, tc := range []struct {
		call    call
		change  func(*ring.Configuration)
		code    backend.Code
		message string
	}{
		{call{scope: scope, cursor: cursor}, func(c *ring.Configuration) { c.RingID = ring.RingID(strings.Repeat("b", 32)) }, backend.Invalid, "another ring"},
		{call{scope: Scope{Prefix: "p"}, cursor: cursor}, nil, backend.Invalid, "another prefix"},
		{call{scope: Scope{Prefix: "p/", Exact: true}, cursor: cursor}, nil, backend.Invalid, "another prefix"},
		{call{scope: scope}, func(c *ring.Configuration) { c.New = testConf(2, upTo(MaxMembers+1)...).New }, backend.Unsupported, "up to 100 members"},
		{call{scope: scope}, restoring, backend.NotReady, "restore"},
		{call{scope: scope, cursor: cursor}, restoring, backend.TooOld, "restore"},
	} {
		conf := testConf(2, 0, 1, 2)
		if tc.change != nil {
			tc.change(conf)
		}
		err := tc.call.check(conf)
		require.Equal(t, tc.code, backend.CodeOf(err), "%v", err)
		require.ErrorContains(t, err, tc.message)
	}
}

// TestDepartedMembersAreNotAwaited checks that a call fails at once, and for the right reason, if the logs that it needs
// have left the ring with their members.
func TestDepartedMembersAreNotAwaited(t *testing.T) {
	three, two, one := testConf(1, 0, 1, 2), testConf(3, 0, 1), testConf(5, 0)
	s := &step{
		call: &call{}, conf: one, members: one.Nodes(), next: newCursor(three, Scope{}),
		history: []*ring.Configuration{three, jointConf(three, 0, 1), two, jointConf(two, 0)},
		logs:    map[ring.Node]*memberLog{testNode(0): {counts: true}},
	}
	err := s.checkAnswers()
	require.Equal(t, backend.TooOld, backend.CodeOf(err), "%v", err)
	require.ErrorContains(t, err, "too many members have left")
}
