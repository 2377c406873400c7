package pgsocket

import (
	"context"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/hosting"
	"github.com/chord-plugin/chord-plugin/backend/locking"
)

// A storage is the backend under one host's Store. It has a Keeper of its own, so that locks are in the keyspace too,
// and end with the host.
type storage struct {
	keyspace
	*locking.Keeper
	queued func()
}

// Lock reports each request for a lock.
func (s storage) Lock(ctx context.Context, opts backend.LockOptions) (backend.Lock, error) {
	s.queued()
	return s.Keeper.Lock(ctx, opts)
}

// labeledSessions stores who a session belongs to, for the status of other nodes.
type labeledSessions struct {
	sessions
	label func() []byte
}

// sessions can be embedded without hiding the method Sessions.
type sessions = backend.Sessions

func (s labeledSessions) CreateSession(ctx context.Context, opts backend.SessionOptions) (*backend.Session, error) {
	opts.Data = s.label()
	return s.sessions.CreateSession(ctx, opts)
}

// Close ends the locks and the calls, and leaves the node open.
func (s storage) Close() error {
	s.Keeper.Close()
	return s.keyspace.Close()
}

// openStore returns a Store for a host process, and the Keeper of its locks. label returns the data of a session.
// queued is called whenever the Store asks the ring for a lock.
func openStore(cfg Config, label func() []byte, queued func()) (*hosting.Store, *locking.Keeper, error) {
	keys := newKeyspace(cfg.Node, cfg.Prefix)
	keeper := locking.New(struct {
		keyspace
		sessions
	}{keys, labeledSessions{cfg.Node, label}}, cfg.Clock)

	var b backend.Backend = storage{keys, keeper, queued}
	if admin, ok := cfg.Node.(backend.Admin); ok { // The Store asks it whether another server could do better.
		b = struct {
			storage
			backend.Admin
		}{storage{keys, keeper, queued}, admin}
	}
	store, err := hosting.New(b, cfg.Stanza, cfg.Log)
	if err != nil {
		return nil, nil, err
	}
	store.ReadLocally()
	return store, keeper, nil
}
