package acl

import (
	"context"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"time"
	"uuid"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/base/sleep"
)

// A change that is too large for one transaction still takes effect at once. Its records are first stored where they have
// no effect: under their own names in a ring without ACLs, and otherwise as pending records. The write of the state record
// then commits them all. From then on, readers apply the pending records, until some agent has moved them to their places.

const (
	// maxBatch is how many records are written at once.
	maxBatch = backend.MaxTxnOps / 2
	// stagingRecord identifies the call of stage to which the staged records belong.
	stagingRecord = "staging"
	// pendingRecord begins the name of a pending record. An empty one stands for a deletion.
	pendingRecord = "pending/"
	// An agent settles the records by itself after one to two times settleDelay, so that not all agents do it at once.
	settleDelay = 3 * time.Second
)

// stage stores the records of a change of b. It first deletes what an interrupted change has staged, which would otherwise
// take effect too. The caller commits the result. That conflicts, and the caller starts over, if another agent has made a
// change or has begun to stage meanwhile.
func (res *Resolver) stage(ctx context.Context, b *aclSnapshot, ops []backend.TxnOp) ([]backend.TxnOp, error) {
	entries, err := res.list(ctx, "")
	if err != nil {
		return nil, err
	}
	claim := backend.TxnOp{Verb: backend.VerbDeleteCAS, Key: stagingRecord}
	if len(entries)+len(ops) == 0 {
		return []backend.TxnOp{claim}, nil
	}
	id := uuid.NewV4().String()
	if err = res.write(ctx, []backend.TxnOp{b.unchanged(), {Verb: backend.VerbSet, Key: stagingRecord, Value: []byte(id)}}); err == nil {
		entries, err = res.list(ctx, "")
	}
	if e := entries[stagingRecord]; err == nil && e != nil && string(e.Value) == id {
		claim.Index = e.ModifyIndex
		var writes []backend.TxnOp
		for _, name := range slices.Sorted(maps.Keys(entries)) {
			if strings.HasPrefix(name, pendingRecord) || !b.enabled && isDecodable(name) {
				writes = append(writes, backend.TxnOp{Verb: backend.VerbDelete, Key: name})
			}
		}
		for _, op := range ops {
			if b.enabled {
				op = backend.TxnOp{Verb: backend.VerbSet, Key: pendingRecord + op.Key, Value: op.Value}
			}
			writes = append(writes, op)
		}
		err = res.writeBatches(ctx, writes, b.unchanged(), backend.TxnOp{Verb: backend.VerbCheckIndex, Key: stagingRecord, Index: claim.Index})
	} else if err == nil {
		err = backend.Errorf(backend.Conflict, "", "another agent has begun to stage records")
	}
	return []backend.TxnOp{claim}, err
}

// applyPending returns the records as they are once the pending ones are in their places, and the operations that move those.
func applyPending(stored map[string]*backend.Entry) (entries map[string]*backend.Entry, moves []backend.TxnOp) {
	entries = maps.Clone(stored)
	for _, pending := range slices.Sorted(maps.Keys(stored)) {
		name, ok := strings.CutPrefix(pending, pendingRecord)
		if !ok {
			continue
		}
		op := backend.TxnOp{Verb: backend.VerbDelete, Key: name}
		delete(entries, name)
		if e := stored[pending]; len(e.Value) > 0 {
			entries[name], op.Verb, op.Value = e, backend.VerbSet, e.Value
		}
		moves = append(moves, op, backend.TxnOp{Verb: backend.VerbDelete, Key: pending})
	}
	return entries, moves
}

// settle stores what an unsettled snapshot only implies: pending records in their places, and markers. That changes nobody's
// rights, so any agent may do it, and may stop at any point.
func (res *Resolver) settle(ctx context.Context, b *aclSnapshot) error {
	if err := res.writeBatches(ctx, b.owed, b.unchanged()); err != nil {
		return err
	}
	return res.writeState(ctx, b, state{}, nil)
}

// keepSettled settles the ring's records if no change does, until the resolver is closed.
func (res *Resolver) keepSettled() {
	for res.ctx.Err() == nil {
		last := res.last.Load()
		if b := res.recent(); b != nil && b.unsettled && sleep.For(res.ctx, settleDelay+rand.N(settleDelay)) == nil {
			ctx, cancel := context.WithTimeout(res.ctx, time.Minute)
			_ = res.commit(ctx, noChange) // The next attempt continues where this one has stopped.
			cancel()
		}
		_ = res.await(res.ctx, last) // fails only when the resolver is closed
	}
}

// list returns the records whose names begin with prefix, by name.
func (res *Resolver) list(ctx context.Context, prefix string) (map[string]*backend.Entry, error) {
	page, err := res.store.Records(ctx, prefix)
	if err != nil {
		return nil, err
	}
	entries := make(map[string]*backend.Entry, len(page.Items))
	for _, it := range page.Items {
		entries[it.Name] = it.Entry
	}
	return entries, nil
}

// writeBatches applies operations in order, each batch on the given conditions.
func (res *Resolver) writeBatches(ctx context.Context, ops []backend.TxnOp, conditions ...backend.TxnOp) error {
	for batch := range slices.Chunk(ops, maxBatch) {
		if err := res.write(ctx, append(batch, conditions...)); err != nil {
			return err
		}
	}
	return nil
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
