package hostsim

import (
	"context"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/pgsocket"
)

// An agent is one process that serves the socket.
type agent struct {
	w      *socketWorld
	link   *link
	socket *listener
	server *pgsocket.Server
}

func (w *socketWorld) startAgent() *agent {
	name := w.nextName()
	a := &agent{w: w, link: &link{Storage: w.storage, c: w.Cluster}, socket: newListener()}
	var err error
	a.server, err = pgsocket.Serve(a.socket, pgsocket.Config{
		Node: sessionLink{a.link}, Agent: name, Prefix: w.prefix, Stanza: w.stanza(),
		MaxConns: 1000, Log: logger(name), Clock: pausingClock{a.link},
	})
	if err != nil {
		panic(err)
	}
	return a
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
