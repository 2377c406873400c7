package acl

import (
	"bytes"
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
)

// A standby ring holds the other ring's records beside its keys, so that a promotion has them even if the backups are out of
// reach. Until then, they grant nothing.

// heldRecord begins the name of such a record.
const heldRecord = "held/"

// OpenAt names a held record whose value is a point at which the other ring had no ACLs. A lack of records does not prove
// that, because version 0.7.0 updates a standby ring without them.
const OpenAt = "open-at"

// Hold replaces the records that the ring holds. It is not atomic, like the update of the keys that it belongs to.
func (res *Resolver) Hold(ctx context.Context, records map[string][]byte) error {
	held, err := res.Held(ctx)
	if err != nil {
		return err
	}
	var ops []backend.TxnOp
	for _, name := range slices.Sorted(maps.Keys(held)) {
		if _, ok := records[name]; !ok {
			ops = append(ops, backend.TxnOp{Verb: backend.VerbDelete, Key: heldRecord + name})
		}
	}
	for _, name := range slices.Sorted(maps.Keys(records)) {
		restorable := name == stateRecord || name == OpenAt || isDecodable(strings.TrimPrefix(name, pendingRecord))
		if old, ok := held[name]; restorable && (!ok || !bytes.Equal(old, records[name])) {
			ops = append(ops, backend.TxnOp{Verb: backend.VerbSet, Key: heldRecord + name, Value: records[name]})
		}
	}
	return res.writeBatches(ctx, ops)
}

// Held returns the records that the ring holds, by name.
func (res *Resolver) Held(ctx context.Context) (map[string][]byte, error) {
	entries, err := res.list(ctx, heldRecord)
	records := make(map[string][]byte, len(entries))
	for name, e := range entries {
		records[strings.TrimPrefix(name, heldRecord)] = e.Value
	}
	return records, err
}

// DropRevoked deletes the tokens that the ring of the records has deleted, or no longer lets manage ACLs. A standby ring that has
// served before shares that ring's tokens, which could promote it, and read the keys that it has got since. The caller's token
// and the initial one stay, and so do all if none could manage the ring afterward, because an emergency needs them.
func (res *Resolver) DropRevoked(ctx context.Context, records map[string][]byte, caller string) error {
	from, err := res.readSaved(records)
	if err != nil {
		return err
	}
	return res.commit(ctx, func(ring *aclSnapshot) (ops []backend.TxnOp, _ error) {
		hasManager, now := false, time.Now()
		for hash, t := range ring.tokens.all() {
			theirs := from.tokens.get(hash)
			// A ring leaves no marker for a token that it has created itself.
			isDeleted := from.isDeleted(tokenRecord+hash) || t.Inherited && from.enabled && theirs == nil
			isRevoked := isDeleted || theirs != nil && ring.mayManage(t) && !from.mayManage(theirs)
			isSpared := hash == anonymousHash || hash == callerHash(caller) || res.initial != "" && hash == hashOf(res.initial)
			if isRevoked && !isSpared {
				ops = append(ops, backend.TxnOp{Verb: backend.VerbDelete, Key: tokenRecord + hash})
			} else {
				hasManager = hasManager || !t.expired(now) && ring.mayManage(t)
			}
		}
		if !hasManager {
			return nil, nil
		}
		return ops, nil
	})
}
