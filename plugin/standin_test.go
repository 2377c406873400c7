package plugin

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/memory"
	"github.com/chord-plugin/chord-plugin/plugin/proto"
)

var shortSession = backend.SessionOptions{TTL: backend.MinFencedTTL, LockDelay: backend.NoLockDelay, Fenced: true}

// slowRenewals is a store whose renewals take effect at once and are answered late, and that destroys no session.
type slowRenewals struct {
	*memory.Store
	latency time.Duration
}

func (s slowRenewals) RenewSession(ctx context.Context, id string) (*backend.Session, error) {
	renewed, err := s.Store.RenewSession(ctx, id)
	<-time.After(s.latency)
	return renewed, err
}

func (slowRenewals) DestroySession(context.Context, string) error { return backend.ErrNoQuorum }

// A standInFixture is a service with one session that has a stand-in. It runs in virtual time.
type standInFixture struct {
	*testing.T
	service *service
	store   slowRenewals
	id      string
	// reports counts the reports, and began is the time in the last one.
	reports, began atomic.Int64
}

func withStandIn(t *testing.T, latency time.Duration, test func(f *standInFixture)) {
	synctest.Test(t, func(t *testing.T) {
		f := &standInFixture{T: t, store: slowRenewals{memory.New(backend.DefaultLimits()), latency}}
		f.service = serviceOf(f.store)
		_, err := f.service.Configure(t.Context(), &proto.ConfigureRequest{})
		require.NoError(t, err)
		session, err := f.store.CreateSession(t.Context(), shortSession)
		require.NoError(t, err)
		f.id = session.ID

		start := time.Now()
		s := newStandIn(f.store, session, "")
		s.now = func() time.Duration { return time.Since(start) }
		s.report = func(began time.Duration) {
			f.reports.Add(1)
			f.began.Store(int64(began))
		}
		f.service.standIns.start(f.service.closing, s, 0)
		test(f)
		require.NoError(t, f.service.close())
	})
}

func (f *standInFixture) renew() {
	_, err := f.service.RenewSession(f.Context(), &proto.RenewSessionRequest{Id: []byte(f.id)})
	require.NoError(f, err)
}

// livesFor waits for d, and reports whether the session is then alive.
func (f *standInFixture) livesFor(d time.Duration) bool {
	<-time.After(d)
	synctest.Wait()
	session, err := f.store.Session(f.Context(), f.id)
	require.NoError(f, err)
	return session != nil
}

func TestStandInAddsNoRenewalsToAHealthyHost(t *testing.T) {
	withStandIn(t, 0, func(f *standInFixture) {
		for range 60 {
			require.True(f, f.livesFor(shortSession.TTL/3))
			f.renew()
		}
		require.EqualValues(f, 60, f.reports.Load())
	})
}

func TestStandInKeepsTheSessionOfASlowHost(t *testing.T) {
	withStandIn(t, 0, func(f *standInFixture) {
		for range 10 {
			require.True(f, f.livesFor(13*time.Second))
			f.renew()
		}
	})
}

func TestStandInGivesUpOnASilentHost(t *testing.T) {
	withStandIn(t, 0, func(f *standInFixture) {
		require.False(f, f.livesFor(15*time.Second+time.Millisecond))
		require.False(f, f.livesFor(shortSession.TTL))
		require.Nil(f, f.service.standIns.of(f.id))
	})
}

func TestStandInEndsWhenTheHostTriesToDestroyTheSession(t *testing.T) {
	withStandIn(t, 0, func(f *standInFixture) {
		_, err := f.service.DestroySession(f.Context(), &proto.DestroySessionRequest{Id: []byte(f.id)})
		require.Error(f, err)
		require.False(f, f.livesFor(shortSession.TTL+time.Millisecond))
	})
}

// The ring may count the TTL from any moment of the call, so only its beginning is safe to report.
func TestStandInReportsWhenARenewalBegan(t *testing.T) {
	withStandIn(t, 100*time.Millisecond, func(f *standInFixture) {
		require.True(f, f.livesFor(time.Second))
		f.renew()
		require.Equal(f, time.Second, time.Duration(f.began.Load()))
	})
}

func TestSlowRenewalsDoNotMultiply(t *testing.T) {
	withStandIn(t, 1300*time.Millisecond, func(f *standInFixture) {
		const hostRenewals = 100
		began := time.Now()
		for range hostRenewals {
			f.renew()
		}
		intervals := int64(time.Since(began) / f.service.standIns.of(f.id).interval())
		require.LessOrEqual(f, f.reports.Load(), hostRenewals+intervals)
	})
}
