package plugin

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
)

// A server accepts any number of requests. Under overload, its goroutines wait for the CPU and the garbage collector for
// longer than a short lock lasts. The plugin, which sheds excess load, then stands in: it renews the lock's session,
// and reports that in a way that the host can read at the very moment at which it would give up the lock.

// hostPatience is the longest time for which a session outlives its host's last request to renew it. A host that hangs
// is replaced after that. It is the TTL that Vault and OpenBao choose for their own locks in Consul and PostgreSQL.
const hostPatience = 15 * time.Second

// A standIn renews one session of a host whose own renewals are late.
type standIn struct {
	sessions backend.Sessions
	id       string
	ttl      time.Duration
	// report tells the host when a successful renewal began.
	report func(began time.Duration)
	// now reads the clock that the host shares.
	now  func() time.Duration
	stop context.CancelFunc
	// due fires when the next renewal is late.
	due *time.Timer
	// heard is the time of the host's last request to renew.
	heard atomic.Int64
}

// isShort reports whether a session with this TTL gets a stand-in.
func isShort(ttl time.Duration) bool { return ttl > 0 && ttl < backend.MinTTL }

// newStandIn returns a stand-in that reports to the host's socket. sharedClock must have worked before.
func newStandIn(sessions backend.Sessions, session *backend.Session, socket string) *standIn {
	return &standIn{
		sessions: sessions, id: session.ID, ttl: session.TTL,
		report: func(began time.Duration) { reportRenewal(socket, session.ID, began) },
		now: func() time.Duration {
			now, _ := sharedClock()
			return now
		},
	}
}

// interval is a little longer than the host's, so that a healthy host causes no further renewals.
func (s *standIn) interval() time.Duration { return s.ttl * 2 / 5 }

// renewForHost serves the host's own renewal.
func (s *standIn) renewForHost(ctx context.Context) (*backend.Session, error) {
	s.heard.Store(int64(s.now()))
	return s.renew(ctx)
}

func (s *standIn) renew(ctx context.Context) (*backend.Session, error) {
	began := s.now()
	renewed, err := s.sessions.RenewSession(ctx, s.id)
	switch {
	case err == nil:
		s.report(began)
		s.noteRenewal(began)
	case backend.CodeOf(err) == backend.SessionInvalid:
		s.stop()
	}
	return renewed, err
}

// noteRenewal postpones the next renewal. It never brings one forward: after a slow renewal, the next is under way.
func (s *standIn) noteRenewal(began time.Duration) {
	if left := began + s.interval() - s.now(); left > 0 {
		s.due.Reset(left)
	}
}

// run renews the session whenever that is due, until ctx ends or the session must have expired.
func (s *standIn) run(ctx context.Context) {
	var renewing sync.WaitGroup
	defer renewing.Wait()
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.due.C:
		}
		s.due.Reset(s.interval())
		silence := s.now() - time.Duration(s.heard.Load())
		if silence > hostPatience {
			return
		}
		if silence+s.ttl > hostPatience {
			continue
		}
		renewing.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, s.ttl)
			defer cancel()
			_, _ = s.renew(ctx) // The host learns of a failure from its own renewals, or when no report comes.
		})
	}
}

// standIns holds the stand-ins of a plugin, by session ID.
type standIns struct {
	mu      sync.Mutex
	byID    map[string]*standIn
	running sync.WaitGroup
}

// start runs s until ctx ends, at the latest. The creation of its session began at the given time.
func (all *standIns) start(ctx context.Context, s *standIn, began time.Duration) {
	all.mu.Lock()
	defer all.mu.Unlock()
	if ctx.Err() != nil {
		return
	}
	ctx, s.stop = context.WithCancel(ctx)
	s.heard.Store(int64(began))
	s.due = time.NewTimer(began + s.interval() - s.now())
	if all.byID == nil {
		all.byID = map[string]*standIn{}
	}
	all.byID[s.id] = s
	all.running.Go(func() {
		defer s.stop()
		s.run(ctx)
		all.mu.Lock()
		defer all.mu.Unlock()
		delete(all.byID, s.id)
	})
}

// of returns the stand-in of a session, or nil.
func (all *standIns) of(id string) *standIn {
	all.mu.Lock()
	defer all.mu.Unlock()
	return all.byID[id]
}

// wait waits for all stand-ins to end. The context of start must have ended.
func (all *standIns) wait() {
	all.mu.Lock() // A call of start that saw the context alive finishes first.
	all.byID = nil
	all.mu.Unlock()
	all.running.Wait()
}
