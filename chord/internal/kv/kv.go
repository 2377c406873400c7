package kv

import (
	"context"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/internal/admission"
)

// Get returns the entry for a key, or nil if it does not exist.
func (s *Service) Get(ctx context.Context, key string, opts backend.GetOptions) (*backend.Entry, error) {
	e, _, err := s.GetWithIndex(ctx, key, opts)
	return e, err
}

// GetWithIndex is like Get, and also returns the index of the key's last change, which may be its deletion.
// The index is 1 if no change is known.
func (s *Service) GetWithIndex(ctx context.Context, key string, opts backend.GetOptions) (*backend.Entry, uint64, error) {
	if err := s.core.Limits.CheckKey(key); err != nil {
		return nil, 0, err
	}
	pass, err := s.replica.Admit(ctx, key)
	if err != nil {
		return nil, 0, err
	}
	defer pass.Leave()
	if err := s.chargeOwnCopy(ctx, key); err != nil {
		return nil, 0, err
	}
	v, err := s.replica.ReadCommitted(ctx, key, opts.Stale)
	if err != nil {
		return nil, 0, err
	}
	return core.ToEntryCopy(key, &v), max(v.Stamp(), 1), nil
}

// chargeOwnCopy charges a metered read for this member's copy of the value, which the read holds while it waits for
// the other owners.
func (s *Service) chargeOwnCopy(ctx context.Context, key string) error {
	if !admission.Metered(ctx) {
		return nil
	}
	r := s.replica.Registers(ctx)
	if !r.Owns(key) {
		return nil
	}
	v, err := r.Peek(key)
	if err != nil {
		return nil // The read reports the error, unless other owners can answer it.
	}
	return admission.ChargeResult(ctx, len(v.Data))
}

// Put writes a key and returns its new modify index.
func (s *Service) Put(ctx context.Context, key string, value []byte, opts backend.PutOptions) (uint64, error) {
	if err := s.core.Limits.CheckPut(key, value, opts); err != nil {
		return 0, err
	}
	s.spendAllowance(ctx, backend.TxnOp{Verb: backend.VerbSet, Key: key, Value: value})
	c := register.Change{Kind: register.Put, Data: append([]byte(nil), value...), Flags: opts.Flags, Expires: opts.ExpiresAfter, Fences: fencesOf(opts.Fence)}
	c.Index, c.If = opts.If.Index()
	c.MayKeepIndex = opts.MayKeepIndex
	return s.write(ctx, c, backend.TxnOp{
		Verb: backend.VerbSet, Key: key, Value: value, Flags: opts.Flags, ExpiresAfter: opts.ExpiresAfter, Fence: opts.Fence, MayKeepIndex: opts.MayKeepIndex,
	})
}

// Delete deletes a key.
func (s *Service) Delete(ctx context.Context, key string, opts backend.DeleteOptions) error {
	if err := s.core.Limits.CheckDelete(key, opts); err != nil {
		return err
	}
	c := register.Change{Kind: register.Delete, Fences: fencesOf(opts.Fence)}
	c.Index, c.If = opts.If.Index()
	_, err := s.write(ctx, c, backend.TxnOp{Verb: backend.VerbDelete, Key: key, Fence: opts.Fence})
	return err
}

// fencesOf converts a host's fence to the form that a register.Change carries.
func fencesOf(f backend.Fence) []register.Fence {
	if f == (backend.Fence{}) {
		return nil
	}
	return []register.Fence{register.Fence(f)}
}
