package acl

import (
	"context"
	"slices"
	"strings"

	"github.com/chord-plugin/chord-plugin/backend"
)

// restoreBatch is how many records are written at once.
const restoreBatch = backend.MaxTxnOps / 2

// MaxRecords and MaxRecordsBytes limit the records that a restore holds in memory. A ring can have more
// than MaxTokens tokens, because a restore adds to the existing ones.
const (
	MaxRecords      = 10 * (MaxTokens + MaxPolicies + MaxRoles)
	MaxRecordsBytes = 256 << 20
)

// CheckRecord returns an error if Restore could not read a record.
func CheckRecord(name string, value []byte) error {
	_, err := decode(name, &backend.Entry{Value: value})
	return err
}

// RecordNeedsRoleSupport reports whether a record is a role, or a token with roles or identities.
func RecordNeedsRoleSupport(name string, value []byte) bool {
	if !strings.HasPrefix(name, tokenRecord) {
		return strings.HasPrefix(name, roleRecord)
	}
	var t Token
	return t.UnmarshalJSON(value) == nil && t.NeedsRoleSupport()
}

// Restore adds the records from a snapshot file, keyed by name, and returns the number of tokens among
// them. The ring's existing tokens stay valid. A restored policy or role replaces an existing one with the
// same name.
func (res *Resolver) Restore(ctx context.Context, records map[string][]byte) (tokens int, err error) {
	from := newSnapshot(res.datacenter)
	for name, value := range records {
		if err := from.decodeAndAdd(name, &backend.Entry{Value: value}); err != nil {
			return 0, err
		}
	}
	if !from.enabled {
		return 0, nil
	}
	known, err := res.latest(ctx)
	if err != nil {
		return 0, err
	}
	ids := map[string]string{} // maps the IDs of restored policies to those of existing policies with the same name
	var ops []backend.TxnOp
	put := func(name string, v any) error {
		op, err := set(name, v)
		ops = append(ops, op)
		return err
	}
	for _, p := range from.policies {
		if p.created == 1 {
			continue // It is built in.
		}
		if here, err := known.policy(p.Name); err == nil {
			ids[p.ID], p.ID = here.ID, here.ID
		}
		if err := put(policyRecord+p.ID, p); err != nil {
			return 0, err
		}
	}
	roleIDs := map[string]string{} // the same for roles
	for _, r := range from.roles {
		if here, err := known.role(r.Name); err == nil {
			roleIDs[r.ID], r.ID = here.ID, here.ID
		}
		relink(r.Policies, ids)
		if err := put(roleRecord+r.ID, r); err != nil {
			return 0, err
		}
	}
	for hash, t := range from.tokens {
		relink(t.Policies, ids)
		relink(t.Roles, roleIDs)
		if err := put(tokenRecord+hash, t); err != nil {
			return 0, err
		}
	}
	change := func(ops []backend.TxnOp) error {
		return res.change(ctx, func(*aclSnapshot) ([]backend.TxnOp, error) { return slices.Clone(ops), nil })
	}
	// Agents notice only the writes that go through change. But the first change enables ACLs, which must
	// wait until all records are stored: a restore that died in between would lock everyone out.
	write := change
	if !known.enabled {
		write = func(ops []backend.TxnOp) error { return res.write(ctx, ops) }
	}
	for batch := range slices.Chunk(ops, restoreBatch) {
		if err := write(batch); err != nil {
			return 0, err
		}
	}
	return len(from.tokens), change(nil)
}

// relink replaces the IDs that have a replacement.
func relink(ids []string, replacements map[string]string) {
	for i, id := range ids {
		if here := replacements[id]; here != "" {
			ids[i] = here
		}
	}
}

// write applies operations without a change of the state record, and retries if other transactions conflict.
func (res *Resolver) write(ctx context.Context, ops []backend.TxnOp) error {
	for try := 0; ; try++ {
		err := res.store.ChangeRecords(ctx, ops)
		if backend.CodeOf(err) != backend.TxnConflict || try == maxTries {
			return err
		}
	}
}
