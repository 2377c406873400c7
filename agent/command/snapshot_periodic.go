package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/httpapi"
	"github.com/chord-plugin/chord-plugin/internal/backup"
	"github.com/chord-plugin/chord-plugin/internal/base/phrase"
)

// periodicSave is the state of snapshot save -every.
type periodicSave struct {
	*clientFlags
	series *backup.Series
	// entry is what the command reports to the ring. It outlasts the command, which may fail to start again.
	entry ringadmin.SnapshotSchedule
	// closed is set if the ring has been found closed since the last save.
	closed bool
}

// agentJobs is the state that the ring keeps for the command.
type agentJobs struct{ *clientFlags }

func (j agentJobs) JobState(ctx context.Context, job string) (e *backend.Entry, err error) {
	err = j.do(ctx, func(ctx context.Context, agent *httpapi.Client) (err error) {
		e, err = agent.SnapshotScheduleState(ctx, job)
		return err
	})
	return e, err
}

func (j agentJobs) SwapJobState(ctx context.Context, job string, state []byte, index uint64) error {
	return j.do(ctx, func(ctx context.Context, agent *httpapi.Client) error {
		return agent.SwapSnapshotScheduleState(ctx, job, state, index)
	})
}

// saveEvery saves snapshots periodically until ctx is canceled. Only a failure of the first snapshot is
// fatal, so that the user notices a setup that cannot work.
func (a *clientFlags) saveEvery(ctx context.Context, series *backup.Series, every time.Duration) (fatal error) {
	unusable := series.Store.Probe(ctx)
	if unusable != nil && series.Keep == 0 {
		return unusable
	}
	host, _ := os.Hostname() // only for display
	p := &periodicSave{clientFlags: a, series: series}
	p.entry = ringadmin.SnapshotSchedule{Name: cmp.Or(host, "localhost"), Target: absolute(series.Store.Path(series.Name)), IntervalSeconds: every.Seconds()}
	series.Ledger = &backup.Ledger{Jobs: agentJobs{a}, Job: backup.CommandLedger, Writer: p.entry.Name, Interval: every}
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	schedule := &backup.Schedule{
		Jobs: &backup.LocalJobs{}, Ring: agentJobs{a}, Node: p.entry.Name, Interval: every, Log: hclog.NewNullLogger(),
	}
	schedule.Save = func(ctx context.Context) error {
		err := p.save(ctx)
		if unusable != nil { // The target may have been full, and the attempt has pruned it.
			unusable = series.Store.Probe(ctx)
		}
		switch {
		case ctx.Err() != nil:
		case unusable != nil:
			fatal = unusable
			stop()
		case backup.IsClosed(err):
			p.noteClosed(err)
		case err == nil, errors.Is(err, backup.ErrNotDue):
		case errors.Is(err, backup.ErrEmpty):
			p.reportEmpty(ctx)
		case p.entry.Last.Time.IsZero() && p.entry.FoundEmpty.IsZero() && !p.closed:
			fatal = err
			stop()
		default:
			now := time.Now()
			fmt.Fprintf(a.stderr, "%s snapshot failed: %v; retrying at %s\n", now.Format(time.DateTime), err, now.Add(schedule.RetryDelay()).Format(time.TimeOnly))
			p.report(ctx, err)
		}
		return err
	}
	schedule.Run(ctx)
	return fatal
}

// absolute returns a location that does not depend on the working directory, if it can.
func absolute(location string) string {
	if path, err := filepath.Abs(location); err == nil && !backup.IsURL(filepath.Dir(location)) {
		return path
	}
	return location
}

var errReplaced = backend.Errorf(backend.NotReady, "", "another ring "+phrase.RingReplaced+", so nothing is saved; see chord-plugin status")

// isReplaced reports whether another ring is known to have taken over. Further snapshots would only push out the history.
func (p *periodicSave) isReplaced(ctx context.Context) (replaced bool) {
	_ = p.do(ctx, func(ctx context.Context, agent *httpapi.Client) error { // The token need not be able to read the status.
		status, err := agent.Status(ctx)
		replaced = err == nil && isReplaced(status)
		return err
	})
	return replaced
}

// save saves, reports and prints one snapshot.
func (p *periodicSave) save(ctx context.Context) error {
	if p.isReplaced(ctx) {
		return errReplaced
	}
	saved, err := p.series.Save(ctx)
	if err != nil {
		return err
	}
	p.closed = false
	p.entry.Last, p.entry.FoundEmpty = saved.SavedSnapshot, time.Time{}
	p.entry.Last.File = absolute(saved.File)
	if errors.Is(saved.Warning, context.Canceled) {
		saved.Warning = nil // asked to stop
	} else if saved.Warning != nil {
		fmt.Fprintln(p.stderr, "warning:", saved.Warning)
	}
	p.report(ctx, saved.Warning)
	if p.json {
		return p.printSaved(p.stdout, saved.File, saved.Info, saved.Encrypted)
	}
	encryption := "not encrypted"
	if saved.Encrypted {
		encryption = "encrypted"
	}
	_, err = fmt.Fprintf(p.stdout, "%s: %s, %s, %s\n",
		saved.File, count(saved.Keys, "key"), size(float64(saved.Info.Bytes)), encryption)
	return err
}

// noteClosed says once why the command waits.
func (p *periodicSave) noteClosed(reason error) {
	switch {
	case p.closed:
	case errors.Is(reason, errReplaced):
		fmt.Fprintln(p.stderr, reason)
	default:
		fmt.Fprintln(p.stderr, "the ring is closed for a restore; the next snapshot follows when it opens")
	}
	p.closed = true
}

// reportEmpty says that there was nothing to save. The schedule looks for keys more often than is worth reporting.
func (p *periodicSave) reportEmpty(ctx context.Context) {
	if p.entry.Error == "" && time.Since(p.entry.FoundEmpty) < p.entry.Interval() {
		return
	}
	p.entry.FoundEmpty = time.Now()
	fmt.Fprintln(p.stderr, "nothing is saved while the ring has no keys")
	p.report(ctx, nil)
}

// report tells the ring the result of an attempt, even if the command is stopping.
func (p *periodicSave) report(ctx context.Context, result error) {
	if p.entry.Error = ""; result != nil {
		p.entry.Error = result.Error()
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), defaultTimeout)
	defer cancel()
	err := p.do(ctx, func(ctx context.Context, agent *httpapi.Client) error {
		return agent.ReportSnapshotSchedule(ctx, p.entry)
	})
	if err != nil {
		fmt.Fprintln(p.stderr, "warning: status will not show this result:", err)
	}
}

func newSnapshotForget(s *streams) *command {
	c := newCommand(s, "snapshot forget", "NAME|-promotion", "Stop expecting snapshots from a node or machine that is gone")
	c.text = `NAME is a node that had snapshot_dir, or a machine that ran snapshot save -every, as
status names it. No file is deleted. A schedule that still runs registers again.

With -promotion, a ring that another has taken over from deletes its marks, and serves
again. Stop the writers of the other ring first, or the data of the two diverges.`
	c.maxArgs = 1
	promotion := c.flags.Bool("promotion", false, "Put this ring back into service after another has taken over")
	a := addConnectionFlags(s, c.flags, defaultTimeout, "Time out after this `DURATION`. Default: "+defaultTimeout.String()).mutating()
	c.run = func(ctx context.Context, args []string) error {
		if *promotion == (len(args) == 1) {
			return usagef("expected either NAME or -promotion\nUsage: %s", c.usageLine())
		}
		name, result := backup.PromotionName, "the ring serves, and no mark of an earlier takeover applies"
		if !*promotion {
			name, result = args[0], "the ring no longer expects snapshots from "+args[0]
		}
		return a.do(ctx, func(ctx context.Context, agent *httpapi.Client) error {
			if err := agent.ForgetSnapshotSchedule(ctx, name, ""); err != nil {
				return err
			}
			_, err := fmt.Fprintln(s.stdout, result)
			return err
		})
	}
	return c
}
