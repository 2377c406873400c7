package agent

import (
	"context"
	"fmt"
	"os"
	"sync/atomic"
	"time"

	"github.com/chord-plugin/chord-plugin/internal/backup"
	"github.com/chord-plugin/chord-plugin/internal/base/diskspace"
)

const (
	// targetTimeout bounds the opening of snapshot_dir, and a probe.
	targetTimeout = 10 * time.Second
	// cleanupTimeout is how long a canceled call has to remove what it has written.
	cleanupTimeout = time.Second
	// maxHungCalls bounds the abandoned calls that have not returned yet. Each may hold a thread.
	maxHungCalls = 4
)

// backupTarget is a node's snapshot_dir. It is opened when it is first used, so that nothing about it can keep the
// node from starting. It is not safe for concurrent use.
type backupTarget struct {
	location   string
	dataDir    string // empty if the node has none
	openBucket backup.BucketOpener
	store      backup.Store // nil until it is open
	running    atomic.Int32
	// besideData is set if the last use found it on the file system of dataDir. Any goroutine may read it.
	besideData atomic.Bool
}

// clone returns the same target for another goroutine.
func (t *backupTarget) clone() *backupTarget {
	return &backupTarget{location: t.location, dataDir: t.dataDir, openBucket: t.openBucket}
}

// use calls f with the open store.
func (t *backupTarget) use(ctx context.Context, f func(backup.Store) error) error {
	if err := t.open(ctx); err != nil {
		return RedactError(err)
	}
	store := t.store
	err := t.call(ctx, func() error {
		_, _, shared := diskspace.Shared(t.location, t.dataDir) // A volume may have been mounted since the last use.
		t.besideData.Store(shared && !backup.IsURL(t.location))
		return f(store)
	})
	if err != nil && backup.IsURL(t.location) {
		t.store = nil // the files with its credentials or CAs may have been corrected
	}
	return err
}

// probe returns an error if a snapshot could not be saved.
func (t *backupTarget) probe(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, targetTimeout)
	defer cancel()
	return t.use(ctx, func(store backup.Store) error { return store.Probe(ctx) })
}

func (t *backupTarget) open(ctx context.Context) error {
	if t.store != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, targetTimeout)
	defer cancel()
	var store backup.Store
	err := t.call(ctx, func() (err error) {
		if backup.IsURL(t.location) {
			store, err = t.openBucket(t.location)
			return err
		}
		if err := os.MkdirAll(t.location, 0o700); err != nil {
			return fmt.Errorf("%w; mount the volume of snapshot_dir, or correct the setting", err)
		}
		dir := backup.NewDirectory(t.location)
		dir.LeaveRoomFor(t.dataDir)
		store = dir
		return nil
	})
	if err == nil {
		t.store = store
	}
	return err
}

// call runs f, and abandons it soon after ctx has ended. No context interrupts a system call on a hung volume, or a
// program that fetches credentials.
func (t *backupTarget) call(ctx context.Context, f func() error) error {
	hung := fmt.Errorf("%s does not respond; check its server and its credentials", t.location)
	if t.running.Load() >= maxHungCalls {
		return hung
	}
	var err error
	done := make(chan struct{})
	t.running.Add(1)
	go func() {
		defer close(done)
		defer t.running.Add(-1)
		err = f()
	}()
	select {
	case <-done:
	case <-ctx.Done():
		if !closesWithin(done, cleanupTimeout) {
			return hung
		}
	}
	return err
}
