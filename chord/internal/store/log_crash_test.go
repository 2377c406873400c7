package store

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/stretchr/testify/require"
)

// TestLogAfterCrash simulates a crash before every sync of a workload that restarts and trims the log. From a
// recent position, the log must then hold exactly the cells that survived.
func TestLogAfterCrash(t *testing.T) {
	var (
		mu      sync.Mutex
		from    LogPosition // a few batches ago
		before  int         // cells written before from
		acked   int
		crashes int
	)
	options := func(fs vfs.FS) Options {
		opts := small(fs)
		opts.logBytes = 2 << 10
		return opts
	}
	check := func(fs vfs.FS) (err error) {
		s, err := Open(options(fs))
		if err != nil {
			return err
		}
		defer func() { err = errors.Join(err, s.Close()) }()
		scan, err := s.Scan(context.Background(), ScanOptions{})
		if err != nil {
			return err
		}
		entries, _, err := readAll(s, LogOptions{After: from})
		if err != nil {
			return err
		}
		if len(scan.Cells) < acked || len(scan.Cells) != before+len(entries) {
			return fmt.Errorf("%d cells, %d acknowledged, and %d entries after the first %d", len(scan.Cells), acked, len(entries), before)
		}
		for i, e := range entries {
			if cell, ok, err := s.Load(e.Key); err != nil || !ok || cell.Accepted != e.Ballot || e.Key != fmt.Sprint("key", before+i) {
				return errors.Join(fmt.Errorf("entry %+v does not match its cell", e), err)
			}
		}
		return nil
	}
	mem, chaos := vfs.NewCrashableMem(), rand.New(rand.NewPCG(1, 2))
	fs := errorfs.Wrap(mem, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if !changesDisk(op) {
			return nil
		}
		mu.Lock()
		defer mu.Unlock()
		if from == (LogPosition{}) {
			return nil
		}
		crashes++
		for _, kept := range []int{0, 1 + chaos.IntN(100)} {
			if err := check(mem.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: kept, RNG: chaos})); err != nil {
				t.Errorf("crash before %v of %s, with %d%% of the unsynced data: %v", op.Kind, op.Path, kept, err)
			}
		}
		return nil
	}))
	const cells, lag = 3, 8
	batches := 48
	if testing.Short() {
		batches = 28
	}
	s := mustOpen(t, options(fs))
	var positions []LogPosition
	for batch := range batches {
		positions = append(positions, s.LogEnd())
		mu.Lock()
		old := max(batch-lag, 0)
		from, before, acked = positions[old], old*cells, batch*cells
		mu.Unlock()
		putMany(t, s, "key", batch*cells, cells)
		if batch == batches/2 {
			s = reopen(t, s, options(fs))
		}
	}
	requireLost(t, s, positions[0])
	require.NoError(t, s.Close())
	require.Greater(t, crashes, batches)
}
