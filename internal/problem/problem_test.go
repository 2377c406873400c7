package problem

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
)

func TestStatusKeepsTheReleasedFields(t *testing.T) {
	var s ringadmin.Status
	AddTo(&s, nil)
	require.Zero(t, s)

	AddTo(&s, []Problem{ZoneUnset.New("unset"), MembersDown.New("down: %s", "a")})
	AddTo(&s, []Problem{DiskLow.New("low")})
	require.Equal(t, []string{"down: a", "low"}, *s.Problems)
	require.Equal(t, []string{"unset"}, *s.Warnings)
	warning := ringadmin.Diagnostic{Kind: "zone_unset", Severity: "warning", Message: "unset", Remedy: ZoneUnset.Remedy}
	require.Equal(t, []ringadmin.Diagnostic{warning}, In(&s, ringadmin.SeverityWarning))
	require.Len(t, In(&s, ringadmin.SeverityProblem), 2)
}

func TestSourceEndsOnlyItsOwnProblems(t *testing.T) {
	var set Set
	low, down := DiskLow.New("low"), MembersDown.New("down")
	set.Put("b", low)
	set.Put("a", down)
	require.Equal(t, []Problem{down, low}, set.All())
	set.Put("a")
	require.Equal(t, []Problem{low}, set.All())
	require.False(t, set.Has("a"))
}

func TestLogNamesTheBeginningAndTheEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out strings.Builder
		log := Log{To: hclog.New(&hclog.LoggerOptions{Output: &out, DisableTime: true})}
		check := func(times int, found ...Problem) string {
			out.Reset()
			for range times {
				log.Update(found)
				<-time.After(CheckInterval)
			}
			return out.String()
		}
		a, b := MemberSlow.About("a", "a is slow"), MemberSlow.About("b", "b is slow")
		require.Empty(t, check(logChecks-1, a, a))
		require.Empty(t, check(1), "a problem that was not logged ends in silence")

		require.Equal(t, "[WARN]  a is slow: kind=member_slow severity=problem subject=a\n", check(10, a))
		a.Message = "a is slower"
		require.Equal(t, "[WARN]  b is slow: kind=member_slow severity=problem subject=b\n", check(10, a, b))
		require.Equal(t, "[INFO]  resolved: kind=member_slow severity=problem subject=a after=20s\n", check(10, b))
	})
}

func TestMerge(t *testing.T) {
	status := func(name string, all ...Problem) *ringadmin.Status {
		s := &ringadmin.Status{Name: name}
		AddTo(s, all)
		return s
	}
	everywhere, dropped := MembersDown.New("d is down"), MirrorDropped.New("no mirror")
	own := status("a", everywhere)
	Merge(own, []*ringadmin.Status{status("b", everywhere, dropped), status("c", dropped, CertificateExpiring.New("renew it"))})
	require.Equal(t, []string{"d is down", "at c: renew it"}, *own.Problems)
	require.Equal(t, []string{"at b, c: no mirror"}, *own.Warnings)
	require.Equal(t, CertificateExpiring.Name, In(own, ringadmin.SeverityProblem)[1].Kind)
}
