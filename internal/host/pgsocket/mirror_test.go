package pgsocket

import (
	"context"
	"fmt"
	"os"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/memory"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/internal/host/hostsql"
	"github.com/chord-plugin/chord-plugin/internal/problem"
)

// A feedlessRing leaves its agents without a mirror.
type feedlessRing struct{ *memory.Store }

func (feedlessRing) Changes(context.Context, backend.ChangesQuery) (*backend.ChangesResult, error) {
	return nil, backend.Errorf(backend.Unsupported, "", "the ring has no change feed")
}

// OpenBao clears a folder by deleting what its open transaction lists, and collects leases while it creates others.
func TestActiveServerScansWhileItWrites(t *testing.T) {
	for name, hasMirror := range map[string]bool{"with a mirror": true, "without one": false} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var ring Node = newRing(t)
				if !hasMirror {
					ring = feedlessRing{newRing(t)}
				}
				s := startActive(t, ring, hostsql.OpenBao)
				want := []string{"a", "b", "c"}
				for _, name := range want {
					require.NoError(t, s.Put(t.Context(), "folder/"+name, nil))
				}

				tx, err := s.Begin(t.Context(), true)
				require.NoError(t, err)
				after := ""
				for _, name := range want {
					names, err := tx.ListPage(t.Context(), "folder/", after, 1)
					require.NoError(t, err)
					require.Equal(t, []string{name}, names)
					require.NoError(t, s.Delete(t.Context(), "folder/"+name))
					after = name
				}
				require.NoError(t, tx.Commit(t.Context()))
			})
		})
	}
}

func (a *agent) warnings() []string {
	synctest.Wait()
	_, found := a.Status()
	return problem.Messages(found, ringadmin.SeverityWarning)
}

func TestRingWithoutAFeedWarns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startActive(t, feedlessRing{newRing(t)}, cockroach)
		require.Equal(t, []string{mirrorUnsupported}, s.agent.warnings())
	})
}

func TestDroppedMirrorWarnsUntilItIsBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ring, dir := newRing(t), t.TempDir()
		a := startAgent(t, ring)
		a.cfg.Stanza = map[string]string{"mirror_memory": "16MiB", "mirror_dir": dir}
		a.stop()
		a.start()
		h := a.startHost(cockroach)
		require.NoError(t, os.Remove(dir))
		const keys = 40
		for i := range keys {
			_, err := ring.Put(t.Context(), fmt.Sprint(testPrefix, i), make([]byte, 500<<10), backend.PutOptions{})
			require.NoError(t, err)
		}
		<-campaign(a, h).active
		require.Equal(t, []string{mirrorDropped}, a.warnings())

		for i := range keys {
			require.NoError(t, h.Delete(t.Context(), fmt.Sprint(i)))
		}
		sleep(t.Context(), 2*time.Minute)
		require.Empty(t, a.warnings())
	})
}

// A slowRing holds back listings until proceed is closed.
type slowRing struct {
	*memory.Store
	proceed chan struct{}
}

func (r slowRing) List(ctx context.Context, q backend.ListQuery) (*backend.ListResult, error) {
	select {
	case <-r.proceed:
	case <-ctx.Done():
	}
	return r.Store.List(ctx, q)
}

// Operators restart the next agent once status reports a standby.
func TestStandbyIsReportedOnceItCanTakeOver(t *testing.T) {
	forBothHosts(t, func(t *testing.T, product string) {
		ring := slowRing{newRing(t), make(chan struct{})}
		startActive(t, ring.Store, product)
		a := startAgent(t, ring)
		h := a.startHost(product)
		spare(t, h)
		campaign(a, h)
		for range 5 {
			require.Equal(t, ringadmin.HostConnected, a.state())
			sleep(t.Context(), pollInterval)
		}
		close(ring.proceed)
		require.Equal(t, ringadmin.HostStandby, a.state())
	})
}

// A failed copy does not keep a server from taking over.
func TestStandbyWithoutAMirrorIsReported(t *testing.T) {
	forBothHosts(t, func(t *testing.T, product string) {
		ring := feedlessRing{newRing(t)}
		startActive(t, ring, product)
		require.Equal(t, ringadmin.HostStandby, startStandby(t, ring, product).agent.state())
	})
}

// A copy that replaces a dropped mirror delays the next request for the lock, as the first one does.
func TestFormerActiveServerIsNoStandbyDuringACopy(t *testing.T) {
	forBothHosts(t, func(t *testing.T, product string) {
		ring := &upgradedRing{slowRing: slowRing{newRing(t), make(chan struct{})}}
		s := startActive(t, ring, product)
		spare(t, s.Host)
		ring.hasFeed.Store(true)
		sleep(t.Context(), 3*pollInterval)
		require.NoError(t, s.lock.Unlock(t.Context()))
		startActive(t, ring.Store, product)

		campaign(s.agent, s.Host)
		for range 5 {
			require.Equal(t, ringadmin.HostConnected, s.agent.state())
			sleep(t.Context(), pollInterval)
		}
		close(ring.proceed)
		require.Equal(t, ringadmin.HostStandby, s.agent.state())
	})
}

// An upgradedRing is a slowRing that has no change feed until hasFeed is set.
type upgradedRing struct {
	slowRing
	hasFeed atomic.Bool
}

func (r *upgradedRing) Changes(ctx context.Context, q backend.ChangesQuery) (*backend.ChangesResult, error) {
	if !r.hasFeed.Load() {
		return feedlessRing{}.Changes(ctx, q)
	}
	return r.Store.Changes(ctx, q)
}
