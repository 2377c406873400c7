package points

import (
	"context"
	"errors"
	"io"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/internal/backup"
	"github.com/chord-plugin/chord-plugin/internal/base/sleep"
)

// withNewSite runs a test on a site without nodes.
func withNewSite(t *testing.T, test func(t *testing.T, s *site)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) { test(t, newSite(t)) })
}

// requireOneChain works for a time, and requires that the latest point and a standby keep up all along.
func (s *site) requireOneChain(d time.Duration) {
	standby := &replica{}
	for range d / time.Minute {
		s.work(time.Minute)
		s.requireCurrent(&replica{})
		s.follow(standby)
	}
	require.Equal(s.t, 1, standby.loads)
	require.Len(s.t, s.catalog().Periods(), 1)
}

func TestSlowSnapshotEndsNoChain(t *testing.T) {
	for _, slow := range []string{"upload", "pruning"} {
		t.Run(slow, func(t *testing.T) {
			withNewSite(t, func(t *testing.T, s *site) {
				delay := func(name string) error {
					if isIncrement(name) || s.snapshots.Load() == 1 {
						return nil
					}
					return sleep.For(t.Context(), 3*time.Minute)
				}
				if slow == "upload" {
					s.beforePut = delay
				} else {
					s.beforeRemove = delay
				}
				s.maxChanges = 12 // a minute of work
				s.start("a", s.dir)
				s.requireOneChain(3 * snapshotInterval)
			})
		})
	}
}

func TestChainLeadsAroundSnapshotsThatFail(t *testing.T) {
	withNewSite(t, func(t *testing.T, s *site) {
		s.keep = 1
		s.beforePut = func(name string) error {
			if attempt := s.snapshots.Load(); !isIncrement(name) && attempt >= 2 && attempt <= 4 {
				return errors.New("no space left")
			}
			return nil
		}
		s.start("a", s.dir)
		s.work(snapshotInterval + 2*time.Minute)
		require.Greater(t, s.snapshots.Load(), int32(2))
		s.requireCurrent(&replica{})

		s.work(5 * time.Minute)
		s.requireCurrent(&replica{})
		c := s.catalog()
		require.True(t, c.points[0].IsSnapshot(), "the increments of the failed snapshots remain")
		require.Equal(t, c.points[0], routeTo(c.Newest())[0])
	})
}

func TestSlowTargetGetsEachIncrementOnce(t *testing.T) {
	withNewSite(t, func(t *testing.T, s *site) {
		s.beforePut = func(string) error { return sleep.For(t.Context(), 5*testInterval) }
		stops := map[string]func(){}
		for _, name := range []string{"a", "b", "c"} {
			stops[name] = s.start(name, s.dir)
		}
		s.work(3 * time.Minute)
		stops["a"]()
		s.work(3 * time.Minute)
		require.WithinDuration(t, time.Now(), s.catalog().Newest().At, 11*testInterval)
		c := s.catalog()
		require.Len(t, routeTo(c.Newest()), len(c.points), "there are dead ends")
	})
}

// brokenStore lets each upload hang once it is broken.
type brokenStore struct {
	backup.Store
	broken *atomic.Bool
}

func (b brokenStore) Put(ctx context.Context, name string, overwrite bool, write func(io.Writer) error, check func(io.Reader) error) error {
	if b.broken.Load() {
		<-ctx.Done()
		return ctx.Err()
	}
	return b.Store.Put(ctx, name, overwrite, write, check)
}

func TestHungSaverIsReplaced(t *testing.T) {
	withNewSite(t, func(t *testing.T, s *site) {
		var broken atomic.Bool
		s.start("a", brokenStore{s.dir, &broken})
		s.work(time.Minute)
		s.start("b", s.dir)
		broken.Store(true)
		s.work(time.Minute)
		s.requireCurrent(&replica{})
		require.False(t, slices.ContainsFunc(s.catalog().Periods(), func(p Period) bool { return p.Missing != "" }))
	})
}
