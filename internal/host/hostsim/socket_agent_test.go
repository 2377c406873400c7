package hostsim

import (
	"context"
	"sync"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/extension"
	"github.com/chord-plugin/chord-plugin/internal/host/pgsocket"
)

// An agent is one process that serves the socket.
type agent struct {
	w      *socketWorld
	name   string
	link   *link
	socket *listener
	server *pgsocket.Server
	answer func(context.Context, *extension.StandbyRead) *extension.StandbyReply
}

func (w *socketWorld) startAgent() *agent {
	name := w.nextName()
	a := &agent{w: w, name: name, link: &link{Storage: w.storage, c: w.Cluster}, socket: newListener()}
	cfg := pgsocket.Config{
		Node: sessionLink{a.link}, Agent: name, Relay: a, Prefix: w.prefix, Stanza: w.stanza(),
		MaxConns: 1000, Log: logger(name), Clock: pausingClock{a.link},
	}
	if w.cfg.SessionTTL == backend.MinTTL { // Such seeds have the default on Linux.
		cfg.Deadman, cfg.ShortTTL = &deadman{w: w, agent: name}, shortTTL
	}
	var err error
	if a.server, err = pgsocket.Serve(a.socket, cfg); err != nil {
		panic(err)
	}
	return a
}

// shortTTL is the default of postgres_session_ttl.
const shortTTL = 4 * time.Second

// A deadman fails the run if it fires. No simulated agent stops running, so each must give up its lock in time.
type deadman struct {
	w     *socketWorld
	agent string

	mu sync.Mutex
	// at is zero while it is stopped.
	at time.Time
}

func (d *deadman) Reset(after time.Duration) { d.set(time.Now().Add(after)) }

func (d *deadman) Stop() { d.set(time.Time{}) }

func (d *deadman) set(at time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.at.IsZero() && !time.Now().Before(d.at) {
		d.w.failf("progress", "the kernel has killed the agent %s, although that was running", d.agent)
	}
	d.at = at
}

// stop shuts the agent down, as SIGTERM does.
func (a *agent) stop() {
	a.server.Close()
	a.socket.owner.kill()
	a.w.stopping.Go(a.link.late.Wait)
}

// kill ends the agent's connections, and keeps it from releasing anything. The caller has to stop what is left.
func (a *agent) kill() {
	a.link.suffer(cut, time.Hour)
	a.socket.owner.kill()
}

// A sessionLink also carries the calls that begin and end sessions, so that a killed agent cannot make them.
type sessionLink struct{ *link }

func (l sessionLink) CreateSession(ctx context.Context, opts backend.SessionOptions) (*backend.Session, error) {
	return call(ctx, l.link, backend.UnknownOutcome, func(ctx context.Context) (*backend.Session, error) {
		return l.Storage.CreateSession(ctx, opts)
	})
}

func (l sessionLink) DestroySession(ctx context.Context, id string) error {
	return l.send(ctx, func(ctx context.Context) error { return l.Storage.DestroySession(ctx, id) })
}
