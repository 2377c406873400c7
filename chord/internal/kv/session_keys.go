package kv

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/barrier"
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/listing"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/session"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/txn"
	"github.com/chord-plugin/chord-plugin/chord/internal/replica"
	"github.com/chord-plugin/chord-plugin/chord/internal/store"
	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/mesh"
)

const (
	// sessionKeysPageSize is how many keys of a session a member examines for one reply.
	sessionKeysPageSize = 1000
	// maxSessionKeys is roughly how many keys are fetched from a member at a time. If there are more, these
	// are released before the rest are fetched.
	maxSessionKeys = 100_000
	// releaseTimeout bounds the release of a session's keys. The owners of the session's register release
	// any that remain before they collect it.
	releaseTimeout = 30 * time.Second
)

// SessionKeysRequest asks a member which of its cells a session holds.
type SessionKeysRequest struct {
	//lint:ignore U1000 read by the codec
	_struct bool `codec:",toarray"`

	Epoch   uint64
	Session string
	After   string // the page starts after this key
}

// SessionKeysReply is one page of keys. The next page starts after Next.
type SessionKeysReply struct {
	//lint:ignore U1000 read by the codec
	_struct bool `codec:",toarray"`

	Keys []string
	Next string
	More bool
}

func (s *Service) onSessionKeys(ctx context.Context, req *SessionKeysRequest) (*SessionKeysReply, error) {
	if _, err := s.core.RequireOwner(req.Epoch); err != nil {
		return nil, err
	}
	if barrier.Holds(barrier.SessionVotes) {
		if err := s.replica.AwaitVotes(ctx, req.Epoch, ""); err != nil { // one may give the session a key
			return nil, err
		}
	}
	opts := store.HeldOptions{Session: req.Session, Limit: sessionKeysPageSize}
	if req.After != "" {
		opts.After = store.Held{Session: req.Session, Key: req.After}
	}
	page, err := s.core.Store.Held(ctx, opts)
	if err != nil {
		return nil, &mesh.RemoteError{Code: core.CodeStore, Message: err.Error()}
	}
	reply := &SessionKeysReply{Keys: make([]string, len(page.Held)), Next: page.Next.Key, More: page.More}
	for i, h := range page.Held {
		reply.Keys[i] = h.Key
	}
	// If the epoch ended during the scan, newer writes may have gone to other owners.
	if _, err := s.core.RequireOwner(req.Epoch); err != nil && barrier.Holds(barrier.EpochAfterRead) {
		return nil, err
	}
	return reply, nil
}

// heldBy returns a function that finds the keys that an ended session still holds.
func (s *Service) heldBy(ctx context.Context) session.Named {
	return func(id string) ([]string, error) {
		ctx, cancel := context.WithTimeout(ctx, releaseTimeout)
		defer cancel()
		for {
			keys, more, err := s.findSessionKeys(ctx, id, maxSessionKeys)
			if err != nil || !more {
				return keys, err
			}
			r := s.replica.Registers(ctx)
			if err := r.Each(len(keys), func(i int) error { return s.replica.Coordinator().Release(r, keys[i], id) }); err != nil {
				return nil, err
			}
		}
	}
}

// findSessionKeys returns the sorted keys that refer to a session. If there are many, it returns roughly
// limit or more of them and sets more. A held key refers to its session at a quorum of its owners, so at
// least one of the members that answer the poll reports it.
func (s *Service) findSessionKeys(ctx context.Context, id string, limit int) (keys []string, more bool, err error) {
	for missed := 0; ; missed++ {
		st, err := s.core.WaitReady(ctx, "") // the ring may have changed
		if err != nil {
			return nil, false, err
		}
		p := core.NewPoll(s.core, st, "")
		p.Timeout = core.MemberTimeoutAfter(missed)
		replies, err := core.Gather(ctx, &p, p.Members, p.Covering(), func(ctx context.Context, m ring.Node) (SessionKeysReply, error) {
			return s.fetchSessionKeys(ctx, m, st.Placement.Configuration().Epoch, id, limit)
		})
		if errors.Is(err, listing.ErrTooFewMembers) {
			continue // until ctx ends
		}
		if err != nil {
			return nil, false, err
		}
		for _, reply := range replies {
			keys = append(keys, reply.Keys...)
			more = more || reply.More
		}
		slices.Sort(keys)
		return slices.Compact(keys), more, nil
	}
}

// fetchSessionKeys fetches pages from one member until it has at least limit keys or there are no more.
func (s *Service) fetchSessionKeys(ctx context.Context, m ring.Node, epoch uint64, id string, limit int) (all SessionKeysReply, err error) {
	req := SessionKeysRequest{Epoch: epoch, Session: id}
	for {
		reply, err := core.Call(ctx, s.core, m, core.CallSessionKeys, &req, s.onSessionKeys)
		if err != nil {
			return SessionKeysReply{}, err
		}
		all.Keys, all.More = append(all.Keys, reply.Keys...), reply.More
		if !reply.More || len(all.Keys) >= limit {
			return all, nil
		}
		req.After = reply.Next
	}
}

// releaseRegisters gives background work enough time to release all keys of a session.
type releaseRegisters struct{ replica.Registers }

func (s releaseRegisters) Later(do func(r txn.Registers)) { s.LaterWithin(releaseTimeout, do) }
