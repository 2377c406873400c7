package httpapi

import (
	"context"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/wire"
	"github.com/chord-plugin/chord-plugin/internal/locking"
)

// sessionClient implements sessions directly on the agent, bypassing the client's Keeper, which is built on
// it.
type sessionClient struct{ *Client }

var _ locking.Store = sessionClient{}

// adviceSession is the advice after a session change with an unknown outcome.
const adviceSession = "list the sessions to check the outcome"

// newSession is the request of CreateSession.
type newSession struct {
	Name      string
	TTL       string
	Behavior  backend.Behavior
	LockDelay string
	Data      []byte
}

// CreateSession creates a session with PUT /v1/session/create.
func (d sessionClient) CreateSession(ctx context.Context, opts backend.SessionOptions) (*backend.Session, error) {
	if err := backend.CheckSession(opts); err != nil {
		return nil, err
	}
	made := backend.NewSession(opts)
	in := newSession{Name: made.Name, Behavior: made.Behavior, LockDelay: made.LockDelay.String(), TTL: made.TTL.String(), Data: made.Data}
	if made.Data == nil {
		in.Data = []byte{} // null would mean that Data is absent
	}
	spec := call{method: http.MethodPut, path: "/v1/session/create", advice: adviceSession}
	got, err := d.sendJSON(ctx, &spec, in)
	if err != nil {
		return nil, err
	}
	var created wire.SessionCreated
	if err := d.decode(spec, got, &created); err != nil {
		return nil, err
	}
	made.ID = created.ID
	if made.CreateIndex, err = strconv.ParseUint(got.header.Get(wire.HeaderIndex), 10, 64); err != nil {
		return nil, backend.Errorf(backend.Internal, "", "%s created the session %q but returned no index, so it is not a chord-plugin agent; check "+addrSettings, d.describeAddr(), made.ID)
	}
	return made, nil
}

// RenewSession renews a session with PUT /v1/session/renew/ID.
func (d sessionClient) RenewSession(ctx context.Context, id string) (*backend.Session, error) {
	found, err := d.fetchSession(ctx, id, call{method: http.MethodPut, path: "/v1/session/renew/" + id, idempotent: true, advice: "renew the session again"})
	if err == nil && found == nil {
		return nil, backend.Errorf(backend.Internal, "", "%s returned no session for the renewal", d.base.Host)
	}
	return found, err
}

// DestroySession ends a session with PUT /v1/session/destroy/ID.
func (d sessionClient) DestroySession(ctx context.Context, id string) error {
	if err := backend.CheckSessionID(id); err != nil {
		return err
	}
	_, err := d.doChange(ctx, call{method: http.MethodPut, path: "/v1/session/destroy/" + id, idempotent: true, advice: "destroy the session again"})
	return err
}

// Session returns a session with GET /v1/session/info/ID.
func (d sessionClient) Session(ctx context.Context, id string) (*backend.Session, error) {
	return d.fetchSession(ctx, id, call{method: http.MethodGet, path: "/v1/session/info/" + id})
}

// Sessions lists the sessions with GET /v1/session/list.
func (d sessionClient) Sessions(ctx context.Context) ([]*backend.Session, error) {
	return d.fetchSessions(ctx, call{method: http.MethodGet, path: "/v1/session/list"})
}

// fetchSession performs a call that returns at most one session.
func (d sessionClient) fetchSession(ctx context.Context, id string, spec call) (*backend.Session, error) {
	if err := backend.CheckSessionID(id); err != nil {
		return nil, err
	}
	all, err := d.fetchSessions(ctx, spec)
	switch {
	case err != nil || len(all) == 0:
		return nil, err
	case len(all) > 1 || all[0].ID != id:
		return nil, backend.Errorf(backend.Internal, "", "%s answered with %d sessions, not with the session %q", d.base.Host, len(all), id)
	}
	return all[0], nil
}

// fetchSessions performs a call that returns a list of sessions.
func (d sessionClient) fetchSessions(ctx context.Context, spec call) ([]*backend.Session, error) {
	got, err := d.do(ctx, spec)
	if err != nil {
		return nil, err
	}
	var sessions []wire.Session
	if err := d.decode(spec, got, &sessions); err != nil {
		return nil, err
	}
	all := make([]*backend.Session, len(sessions))
	for i, w := range sessions {
		all[i] = &backend.Session{ID: w.ID, Name: w.Name, Behavior: w.Behavior, LockDelay: w.LockDelay, Data: w.Data, CreateIndex: w.CreateIndex}
		if w.TTL != "" {
			if all[i].TTL, err = time.ParseDuration(w.TTL); err != nil {
				return nil, backend.Errorf(backend.Internal, "", "%s answered with a session whose TTL is %q: %w", d.base.Host, w.TTL, err)
			}
		}
	}
	return all, nil
}

// MinFencedTTL returns the shortest TTL of a session with backend.SessionOptions.Fenced. The HTTP API does not carry
// that option, so it is the minimum of any session.
func (*Client) MinFencedTTL() time.Duration { return backend.MinTTL }

// Locks returns the keys that a session holds, from /v1/chord/locks/SESSION.
func (c *Client) Locks(ctx context.Context, session string) (*backend.ListResult, error) {
	if err := backend.CheckSessionID(session); err != nil {
		return nil, err
	}
	return c.list(ctx, call{method: http.MethodGet, path: "/v1/chord/locks/" + session, query: url.Values{}}, backend.ListQuery{})
}
