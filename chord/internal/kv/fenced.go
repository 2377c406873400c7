package kv

import (
	"context"
	"errors"
	"slices"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/txn"
	"github.com/chord-plugin/chord-plugin/chord/internal/replica"
)

// conditional maps a verb to the one that also compares the modify index.
var conditional = map[backend.Verb]backend.Verb{backend.VerbSet: backend.VerbCAS, backend.VerbDelete: backend.VerbDeleteCAS}

// write applies the change of a Put or a Delete, which op describes too. It uses a transaction if the fence of op needs a
// check of the lock, or if an owner has refused a fence that this node's table allows.
func (s *Service) write(ctx context.Context, c register.Change, op backend.TxnOp) (index uint64, err error) {
	if s.fencing.Enforces(op.Fence) {
		res, err := s.replica.AdmitAndWrite(ctx, op.Key, c)
		if backend.CodeOf(err) != backend.Fenced || s.fencing.Outdated(op.Fence) {
			return res.Index, err
		}
	}
	if c.If {
		op.Verb, op.Index = conditional[op.Verb], c.Index
	}
	res, err := s.admitAndRun(ctx, []backend.TxnOp{op})
	if err != nil || len(res.Results) == 0 {
		return 0, errorAbout(op.Key, err)
	}
	return res.Results[0].Entry.ModifyIndex, nil
}

// unraised returns the fences of ops for which the transaction must check the lock.
func (s *Service) unraised(ctx context.Context, ops []backend.TxnOp) (unraised map[backend.Fence]bool, err error) {
	for i := range ops {
		fence := ops[i].Fence
		if fence.Key != "" && readsOnly(ops) { // No owner sees the fence, so this node's table must be current.
			if err := s.fencing.Refresh(ctx, fence.Key); err != nil {
				return nil, errorAbout(ops[i].Key, err)
			}
		}
		if _, known := unraised[fence]; known || s.fencing.Enforces(fence) {
			continue
		}
		if unraised == nil {
			unraised = map[backend.Fence]bool{}
		}
		if unraised[fence], err = s.fencing.Unraised(ctx, fence); err != nil {
			return nil, errorAbout(ops[i].Key, err)
		}
	}
	return unraised, nil
}

// supersede ends the raised fences of the locks that a transaction has acquired.
func (s *Service) supersede(ctx context.Context, ops []backend.TxnOp, res *backend.TxnResult) error {
	for _, r := range res.Results {
		if ops[r.Op].Verb != backend.VerbLock {
			continue
		}
		fence := backend.Fence{Key: r.Entry.Key, Token: r.Entry.LockToken}
		if err := s.fencing.Supersede(ctx, fence, sessionID(ops[r.Op].Session)); err != nil {
			return backend.WithContextError(ctx, backend.Errorf(backend.UnknownOutcome, r.Entry.Key,
				"the lock was acquired, but its former holder may still be able to write; lock it again: %v", err))
		}
	}
	return nil
}

func readsOnly(ops []backend.TxnOp) bool {
	return !slices.ContainsFunc(ops, func(op backend.TxnOp) bool { return verbs[op.Verb].Writes() })
}

// errorAbout returns err as the error of a single write to key, whichever key or operation has caused it.
func errorAbout(key string, err error) error {
	e, ok := errors.AsType[*backend.Error](err)
	if !ok {
		return err
	}
	about := *e
	about.Key, about.Ops = key, nil
	return &about
}

// commit commits an interactive transaction, which checks the locks of its unraised fences.
func (s *Service) commit(r replica.Registers, tx *txn.Tx) error {
	for _, fence := range tx.Fences() {
		unraised, err := s.fencing.Unraised(r.Ctx, backend.Fence(fence))
		if err != nil {
			return errorAbout("", err)
		}
		if !unraised {
			continue
		}
		if err := tx.CheckHolder(r, fence); err != nil {
			return err
		}
	}
	err := s.forwardCommit(r, tx)
	if err == errNotForwarded {
		_, err = tx.Commit(r)
	}
	if txn.KindOf(err) != txn.Fenced {
		return err
	}
	for _, fence := range tx.Fences() {
		if s.fencing.Refresh(r.Ctx, fence.Key) != nil || s.fencing.Outdated(backend.Fence(fence)) {
			return err
		}
	}
	return backend.Errorf(backend.TxnConflict, "", "the owners did not know the fence of the transaction; try again")
}
