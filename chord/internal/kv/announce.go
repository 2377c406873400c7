package kv

import (
	"context"
	"strings"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/listing"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/txn"
)

// announcePrefix starts the keys through which agents publish data to each other. Each key is held by a
// session of its agent and is deleted when that ends.
const announcePrefix = "\x00announced/"

// Announce stores data under a name, separately from the keys of hosts, for as long as a session lives. The
// session holds the name, and its behavior must be BehaviorDelete. Announce fails with Conflict while
// another session holds the name.
func (s *Service) Announce(ctx context.Context, name string, data []byte, session string) error {
	if err := s.core.Limits.CheckKey(name); err != nil {
		return err
	}
	if _, err := s.core.WaitReady(ctx, ""); err != nil {
		return err
	}
	_, err := s.replica.Coordinator().Run(s.replica.Registers(ctx), []txn.Op{{Verb: txn.Lock, Key: announcePrefix + name, Data: data, Session: sessionID(session)}})
	if err != nil {
		return sessionError(session, core.ToBackendError(err, backend.TxnConflict))
	}
	return nil
}

// Announced atomically lists the names and values that live sessions have announced. The result's Index
// grows with each change.
func (s *Service) Announced(ctx context.Context) (*backend.ListResult, error) {
	page, err := s.list.Query(ctx, listing.Query{Prefix: announcePrefix, Values: true})
	if err != nil {
		return nil, sessionError("", err)
	}
	for i := range page.Items {
		it := &page.Items[i]
		it.Name = strings.TrimPrefix(it.Name, announcePrefix)
		it.Entry.Key = it.Name
	}
	return page, nil
}
