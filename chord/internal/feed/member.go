package feed

import (
	"context"
	"errors"

	"github.com/chord-plugin/chord-plugin/chord/internal/barrier"
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	protocol "github.com/chord-plugin/chord-plugin/chord/internal/protocol/feed"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/store"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// maxKeyBytes limits the size of the keys in one page of the log.
const maxKeyBytes = 1 << 20

func (f *Feed) onLog(ctx context.Context, req *protocol.LogRequest) (*protocol.LogReply, error) {
	return protocol.AnswerLog(member{ctx, f.core, f.replica}, req)
}

func (f *Feed) onCells(ctx context.Context, req *protocol.CellsRequest) (*protocol.CellsReply, error) {
	return protocol.AnswerCells(member{ctx, f.core, f.replica}, req)
}

// member implements protocol.Member for one request.
type member struct {
	ctx     context.Context
	core    *core.Core
	replica Replica
}

func (m member) RequireEpoch(epoch uint64) error {
	_, err := m.core.RequireOwner(epoch)
	return err
}

func (m member) AwaitVotes(epoch uint64, prefix string) error {
	if !barrier.Holds(barrier.FeedVotes) {
		return nil
	}
	return m.replica.AwaitVotes(m.ctx, epoch, prefix)
}

func (m member) LogEnd() protocol.Position { return fromStore(m.core.Store.LogEnd()) }

func (m member) LogOrigin() protocol.Position {
	origin, _ := m.core.Store.LogOrigin()
	return fromStore(origin)
}

func (m member) ReadLog(after protocol.Position, match func(key string) bool, limit int) (entries []protocol.Entry, next protocol.Position, more bool, err error) {
	page, err := m.core.Store.ReadLog(m.ctx, store.LogOptions{After: toStore(after), Match: match, Limit: limit, Bytes: maxKeyBytes})
	if errors.Is(err, store.ErrLogPositionLost) {
		return nil, next, false, protocol.ErrPositionLost
	}
	entries = make([]protocol.Entry, len(page.Entries))
	for i, e := range page.Entries {
		entries[i] = protocol.NewEntry(fromStore(e.Position), e.Key, e.Ballot, e.Txn)
	}
	return entries, fromStore(page.Next), page.More, err
}

func (m member) Ballots(keys []string) ([]register.Ballot, error) {
	ballots := make([]register.Ballot, len(keys))
	if err := m.core.Store.PickHeads(m.ctx, keys, func(i int, row *store.Row) error {
		ballots[i] = row.Accepted
		return nil
	}); err != nil {
		return nil, err
	}
	return ballots, nil
}

func (m member) Cells(scope protocol.Scope, after string, visit func(key []byte, accepted register.Ballot, txn register.TxnID) bool) error {
	opts := store.SkimOptions{Prefix: scope.Prefix, After: after, Heads: true}
	if scope.Exact {
		opts.UpTo = scope.Prefix
	}
	_, err := m.core.Store.Skim(m.ctx, opts, func(row *store.Row) error {
		var txn register.TxnID
		if row.Intent {
			cell, err := row.Brief()
			if err != nil {
				return err
			}
			txn = cell.Value.Intent.Txn
		}
		if !visit(row.Key, row.Accepted, txn) {
			return store.ErrFull
		}
		return nil
	})
	return err
}

func (m member) Configurations(after uint64, limit int) ([]*ring.Configuration, error) {
	return m.core.Store.Chain(after, limit)
}

func fromStore(p store.LogPosition) protocol.Position {
	return protocol.Position{Log: p.Log, Number: p.Number}
}

func toStore(p protocol.Position) store.LogPosition {
	return store.LogPosition{Log: p.Log, Number: p.Number}
}
