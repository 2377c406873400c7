package repair

import (
	"context"
	"errors"
	"slices"

	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/store"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// This file serves rings in which nothing but one record may say that ACLs are enabled, because their
// configuration has yet to note it.

const aclStateKey = core.AccessPrefix + core.ACLState

// forcedRepair returns the function that repairs tables during the forced removal of conf.
func (r *Repairer) forcedRepair(ctx context.Context, conf *ring.Configuration) (repairFunc, error) {
	if conf.ACLs {
		return r.core.Store.Repair, nil
	}
	enabled, err := r.keepACLsEnabled(ctx)
	if !enabled {
		return r.core.Store.Repair, err
	}
	return func(d store.Damage, keep []string) error { return r.repairKeepingACLs(ctx, d, keep) }, err
}

// keepACLsEnabled replaces an unreadable aclStateKey, because dropping it would give every caller all rights. The
// replacement has the lowest ballots, so any other survivor's intact copy overrides it. It reports whether
// this member has the record.
func (r *Repairer) keepACLsEnabled(ctx context.Context) (enabled bool, err error) {
	s := r.core.Store
	cell, stored, err := s.Load(aclStateKey)
	if !errors.Is(err, register.ErrUnreadable) {
		return stored && !cell.Value.IsTombstone(), err
	}
	existed := false
	err = s.PickHeads(ctx, []string{aclStateKey}, func(_ int, row *store.Row) error {
		head, err := row.Cell()
		existed = !head.Value.IsTombstone()
		return err
	})
	switch {
	case errors.Is(err, register.ErrUnreadable):
		existed = true // It may have.
	case err != nil:
		return false, err
	}

	// A repair may discard the heads, so a tombstone tells a later attempt what they said.
	self := r.core.ID.Node()
	op, write := register.OpID{Time: 1, Node: self}, register.Ballot{Time: 2, Node: self}
	if existed {
		write.Time++ // above the tombstone of a survivor that never had the record
	}
	value := register.Value{Lineage: []register.Past{{Write: write, Op: op}}}
	if existed {
		value.Live, value.Data, value.Create = true, []byte("{}"), write.Time
	}
	writes := []register.Write{{Key: aclStateKey, Cell: register.Cell{Accepted: write, Value: value}}}
	written := make(chan error, 1)
	s.Commit(store.ShardOf(aclStateKey, s.Shards()), writes, func(_ uint64, err error) { written <- err })
	if err := <-written; err != nil || !existed {
		return false, err
	}
	r.core.Log.Warn("the record that enables ACLs is damaged, and they stay enabled. If your tokens are lost too, " +
		"run chord-plugin token create with -data-dir")
	return true, nil
}

// repairKeepingACLs is Store.Repair for a member that has aclStateKey. The record may have been readable only from
// the cache, which each repair empties. If it is gone, the store refuses, and the record is replaced first.
func (r *Repairer) repairKeepingACLs(ctx context.Context, d store.Damage, keep []string) error {
	keep = append(slices.Clip(keep), aclStateKey)
	err := r.core.Store.Repair(d, keep)
	if !errors.Is(err, register.ErrUnreadable) {
		return err
	}
	if _, err := r.keepACLsEnabled(ctx); err != nil {
		return err
	}
	return r.core.Store.Repair(d, keep)
}
