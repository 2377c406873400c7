package backup

import (
	"testing"

	"filippo.io/age"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/internal/problem"
)

func TestTermsMeetThoseOfAllNodes(t *testing.T) {
	own, _ := newKeys(t)
	other, _ := newKeys(t)
	o := observer{&Registry{Jobs: &LocalJobs{}, Node: "observer"}, t}
	a := ringadmin.SnapshotSchedule{Name: "a", Keep: 24, KeepDays: 31, Recipients: own.String()}
	b := ringadmin.SnapshotSchedule{Name: "b", Keep: 168, Recipients: other.String()}
	for _, s := range []ringadmin.SnapshotSchedule{a, b, {Name: "of 0.6.0"}} {
		o.publish(s)
	}
	terms, err := o.Terms(t.Context(), Terms{Keep: 3})
	require.NoError(t, err)
	require.Equal(t, 168, terms.Keep)
	require.Equal(t, 31, terms.KeepDays)
	require.Equal(t, append(other, own...).String(), terms.Recipients.String())
	terms, err = o.Terms(t.Context(), Terms{Target: "s3://bucket/other", Keep: 3})
	require.NoError(t, err)
	require.Equal(t, 3, terms.Keep)
	require.True(t, AsksForMore(a, b) && AsksForMore(b, a))
	require.False(t, AsksForMore(a, a))

	warnings := problem.Messages(DiagnoseTerms(o.Schedules()), ringadmin.SeverityWarning)
	require.Len(t, warnings, 3)
	require.Contains(t, warnings[0], "snapshot_keep is 24 at a, but 168 at b")
	require.Empty(t, DiagnoseTerms([]ringadmin.SnapshotSchedule{a, {Name: "of 0.6.0"}}))

	err = o.Report(t.Context(), ringadmin.SnapshotSchedule{Name: "command", Recipients: other.String()})
	require.ErrorContains(t, err, "only nodes share their settings")
}

func TestTermsAreUnknownWithoutTheRing(t *testing.T) {
	r := &Registry{Jobs: &refusing{Jobs: &LocalJobs{}, read: errInjected}}
	_, err := r.Terms(t.Context(), Terms{Keep: 3})
	require.ErrorIs(t, err, errInjected)
}

func TestKeysThatCannotBeMixedStopNoBackup(t *testing.T) {
	//lint:ignore SA1019 The test is about the two kinds.
	classic, err := age.GenerateX25519Identity()
	require.NoError(t, err)
	hybrid, err := age.GenerateHybridIdentity()
	require.NoError(t, err)
	own := Recipients{classic.Recipient()}
	require.Equal(t, own, own.with(hybrid.Recipient().String()))
}
