package backup

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/internal/problem"
)

func hourly(name string, saved time.Time, failure string) ringadmin.SnapshotSchedule {
	return ringadmin.SnapshotSchedule{Name: name, Target: "/backups", IntervalSeconds: 3600, Last: ringadmin.SavedSnapshot{Time: saved}, Error: failure}
}

// observer is a node without a schedule.
type observer struct {
	*Registry
	t *testing.T
}

// publish acts like a node that has just started.
func (o observer) publish(s ringadmin.SnapshotSchedule) {
	r := &Registry{Jobs: o.Jobs, Node: s.Name}
	r.SetOwn(s)
	require.NoError(o.t, r.Update(o.t.Context(), nil))
}

// expect lets d pass, and matches the problems and the warnings.
func (o observer) expect(d time.Duration, wantProblem, wantWarning string) {
	o.t.Helper()
	<-time.After(d)
	all := Diagnose(o.Schedules())
	require.Regexp(o.t, "^"+wantProblem+"$", strings.Join(problem.Messages(all, ringadmin.SeverityProblem), "\n"))
	require.Regexp(o.t, "^"+wantWarning+"$", strings.Join(problem.Messages(all, ringadmin.SeverityWarning), "\n"))
}

// listing is a bucket with one file. It records the prefix of the last listing.
type listing struct {
	Store
	folder, file, prefix string
}

func (l *listing) Path(name string) string { return l.folder + name }

func (l *listing) List(_ context.Context, prefix string) ([]File, error) {
	l.prefix = prefix
	if !strings.HasPrefix(l.file, prefix) {
		return nil, nil
	}
	return []File{{Name: l.file}}, nil
}

func TestLostLast(t *testing.T) {
	long := "s3://b/" + strings.Repeat("x", maxText) + "/"
	for _, test := range []struct {
		folder, last, prefix string
		lost                 bool
	}{
		{"s3://b/", "s3://b/file", "file", false},
		{"s3://b/", "s3://b/gone", "gone", true},
		{"s3://b/", "s3://former/file", "", true},
		{long, long + "file", "", false},
	} {
		r := &Registry{Jobs: &LocalJobs{}, Node: "a"}
		r.SetOwn(ringadmin.SnapshotSchedule{Name: r.Node, Last: ringadmin.SavedSnapshot{File: test.last}})
		store := &listing{folder: test.folder, file: "file"}
		lost, err := r.LostLast(t.Context(), store)
		require.NoError(t, err)
		require.Equal(t, test.lost, lost, test.last)
		require.Equal(t, test.prefix, store.prefix, test.last)
	}
}

func TestRegistry(t *testing.T) {
	const overdue = "a snapshot is overdue .*"
	var never time.Time
	for name, test := range map[string]func(*testing.T, observer){
		"a failure is a warning, and then a problem that restarts do not hide": func(t *testing.T, o observer) {
			o.publish(hourly("a", time.Now(), ""))
			o.expect(time.Hour, "", "")
			o.publish(hourly("a", never, "disk full"))
			o.expect(59*time.Minute, "", ".* at a: disk full")
			o.publish(hourly("a", never, "disk full"))
			o.expect(2*time.Minute, overdue+"2000-01-01 00:00:00 UTC by a.*disk full", "")
			o.publish(hourly("b", time.Now(), ""))
			o.expect(time.Minute, "", ".* at a: disk full")
		},
		"a node that starts without its schedule withdraws it": func(t *testing.T, o observer) {
			o.publish(hourly("a", never, ""))
			o.expect(3*time.Hour, overdue+"none saved yet.*Check a;.*", "")
			require.NoError(t, (&Registry{Jobs: o.Jobs, Node: "a"}).Update(t.Context(), nil))
			o.expect(time.Minute, "", "")
			require.Empty(t, o.Schedules())
		},
		"a dead command is overdue beside healthy nodes, until it is forgotten": func(t *testing.T, o observer) {
			require.NoError(t, o.Report(t.Context(), hourly("host", time.Now(), "")))
			o.expect(time.Hour, "", "")
			o.publish(hourly("a", time.Now(), ""))
			o.expect(61*time.Minute, overdue+"Check the command on host;.*", "")
			require.ErrorContains(t, o.Forget(t.Context(), "typo", ""), "no snapshot schedule")
			require.NoError(t, o.Forget(t.Context(), "host", ""))
			o.expect(0, "", "")
		},
		"the snapshots of an older version count": func(t *testing.T, o observer) {
			o.publish(hourly("a", never, ""))
			o.expect(3*time.Hour, overdue, "")
			require.NoError(t, o.Jobs.SwapJobState(t.Context(), job, []byte(`{"saved":"2000-01-01T03:00:00Z","saved_by":"old"}`), 0))
			o.expect(time.Minute, "", "")
			require.Equal(t, []string{"every 1h, last saved 2000-01-01 03:00:00 UTC by old"}, Summarize(o.Schedules()))
		},
		"an empty ring is not overdue while its schedule looks for keys": func(t *testing.T, o observer) {
			o.publish(hourly("a", never, ""))
			<-time.After(3 * time.Hour)
			require.NoError(t, writeJob(t.Context(), o.Jobs, job, state{FoundEmpty: time.Now()}, 0))
			o.expect(time.Minute, "", "")
			require.Contains(t, Summarize(o.Schedules())[0], "the ring has no keys")
			o.expect(3*time.Hour, overdue, "")
		},
		"a ring with a snapshot is no longer said to be empty": func(t *testing.T, o observer) {
			require.NoError(t, writeJob(t.Context(), o.Jobs, job, state{FoundEmpty: time.Now()}, 0))
			o.publish(hourly("a", time.Now().Add(time.Second), ""))
			o.expect(time.Minute, "", "")
			require.NotContains(t, Summarize(o.Schedules())[0], "no keys")
		},
		"the nodes that have not saved last stand by": func(t *testing.T, o observer) {
			o.publish(hourly("a", never, ""))
			o.publish(hourly("b", time.Now(), ""))
			require.NoError(t, o.Report(t.Context(), hourly("host", never, "")))
			for _, s := range o.Schedules() {
				require.Equal(t, s.Name == "a", s.Standby, s.Name)
			}
		},
		"a file in a former target is not named": func(t *testing.T, o observer) {
			s := hourly("a", time.Now(), "")
			s.Last.File = "/backups/file"
			o.publish(s)
			s.Target, s.Last = "/new", ringadmin.SavedSnapshot{}
			o.publish(s)
			o.expect(time.Minute, "", "")
			require.Empty(t, o.Schedules()[0].Last.File)
		},
		"a time in the future hides nothing": func(t *testing.T, o observer) {
			o.publish(hourly("a", time.Now().AddDate(1, 0, 0), ""))
			o.expect(3*time.Hour, overdue, "")
		},
		"a time that status could not encode is rejected": func(t *testing.T, o observer) {
			require.ErrorContains(t, o.Report(t.Context(), hourly("host", never.AddDate(-2, 0, 0), "")), "before 1970")
			require.Empty(t, o.Schedules())
		},
		"an unchanged entry is written once": func(t *testing.T, o observer) {
			o.SetOwn(hourly(o.Node, time.Now(), strings.Repeat("é\n\xff", maxText)))
			o.expect(time.Hour, "", ".+")
			e, err := o.Jobs.JobState(t.Context(), registryJob)
			require.NoError(t, err)
			require.EqualValues(t, 1, e.ModifyIndex)
		},
		"commands are bounded, and leave room for nodes": func(t *testing.T, o observer) {
			for i := range maxSchedules {
				require.NoError(t, o.Report(t.Context(), hourly(fmt.Sprint(i), never, "")))
			}
			require.ErrorContains(t, o.Report(t.Context(), hourly("more", never, "")), "snapshot forget")
			o.publish(hourly("a", never, "disk full"))
			o.expect(time.Minute, "", ".*disk full")
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				o := observer{&Registry{Jobs: &LocalJobs{}, Node: "observer"}, t}
				go o.Run(t.Context())
				test(t, o)
			})
		})
	}
}
