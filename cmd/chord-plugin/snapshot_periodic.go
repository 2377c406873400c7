package main

import (
	"context"
	"fmt"
	"time"

	"github.com/chord-plugin/chord-plugin/internal/agent/backup"
)

// saveEvery saves snapshots periodically until ctx is canceled. Only a failure of the first snapshot is
// fatal, so that the user notices a setup that cannot work.
func (a *clientFlags) saveEvery(ctx context.Context, path string, every time.Duration, keep int) error {
	files := backup.SeriesOf(path)
	for first := true; ; first = false {
		began := time.Now()
		err := a.saveOne(ctx, files, keep)
		if ctx.Err() != nil {
			return nil // asked to stop
		}
		next := began.Add(every)
		if err != nil {
			if first {
				return err
			}
			next = time.Now().Add(every / backup.RetryDivisor)
			if _, err := fmt.Fprintf(a.stderr, "%s snapshot failed: %v; retrying at %s\n", time.Now().Format(time.DateTime), err, next.Format(time.TimeOnly)); err != nil {
				return err
			}
		}
		wait := time.NewTimer(time.Until(next))
		select {
		case <-wait.C:
		case <-ctx.Done():
			wait.Stop()
			return nil
		}
	}
}

// saveOne saves one snapshot and deletes all but the newest keep.
func (a *clientFlags) saveOne(ctx context.Context, files backup.Series, keep int) error {
	name := files.At(time.Now())
	info, err := a.saveSnapshot(ctx, name, false)
	if err != nil {
		return err
	}
	if a.json {
		err = a.printSnapshot(a.stdout, name, info, nil)
	} else {
		_, err = fmt.Fprintf(a.stdout, "%s: %s, %s\n", name, count(info.Keys, "key"), size(float64(info.Bytes)))
	}
	if keep == 0 || err != nil {
		return err
	}
	return files.Prune(name, keep)
}
