package acl

import (
	"bytes"
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/chord-plugin/chord-plugin/backend"
)

// A standby ring holds the other ring's records beside its keys, so that a promotion has them even if the backups are out of
// reach. They have no effect until then.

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
