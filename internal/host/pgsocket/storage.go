package pgsocket

import (
	"context"
	"sync"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/hosting"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/internal/locking"
)

// A storage is the backend under one host's Store. It has a Keeper of its own, so that locks are in the keyspace too,
// and end with the host.
type storage struct {
	keyspace
	*locking.Keeper
	h *host
}

// Lock is the Store's request for the active server's lock. The host's state follows it, and a predecessor's short lock
// can end the wait.
func (s storage) Lock(ctx context.Context, opts backend.LockOptions) (backend.Lock, error) {
	s.h.markQueued()
	var watching sync.WaitGroup
	defer watching.Wait()
	waiting, stop := context.WithCancel(ctx)
	defer stop()
	watching.Go(func() { s.h.watchShortLock(waiting) })
	lock, err := s.Keeper.Lock(ctx, opts)
	if err == nil {
		s.h.longLock.Store(&lease{session: lock.Session(), ttl: opts.Own.TTL})
	}
	return lock, err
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

// openStore gives the host its keyspace, the Keeper of its locks, and its Store.
func (h *host) openStore() error {
	cfg := h.s.cfg
	h.keys = newKeyspace(cfg.Node, cfg.Prefix)
	h.keeper = locking.New(struct {
		keyspace
		sessions
	}{h.keys, labeledSessions{cfg.Node, h.sessionLabel}}, cfg.Clock)

	var b backend.Backend = storage{h.keys, h.keeper, h}
	if admin, ok := cfg.Node.(ringadmin.Admin); ok { // The Store asks it whether the disks are full.
		b = struct {
			storage
			ringadmin.Admin
		}{storage{h.keys, h.keeper, h}, admin}
	}
	store, err := hosting.New(b, cfg.Stanza, cfg.Log)
	if err != nil {
		return err
	}
	store.ReadLocally()
	h.store = store
	return nil
}
