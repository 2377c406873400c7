package kv

import (
	"context"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/internal/admission"
	"github.com/chord-plugin/chord-plugin/internal/popping"
)

// Pop deletes a key and returns its entry, or nil if it does not exist.
//
// Any quorum can tell whether a change happened, but only its proposer knows which value it removed, and
// the proposer may be slow or dead. Pop therefore relies on the proposer only if other writers intervene repeatedly.
func (s *Service) Pop(ctx context.Context, key string) (*backend.Entry, error) {
	if err := s.core.Limits.CheckKey(key); err != nil {
		return nil, err
	}
	ctx, err := s.core.BindTerm(ctx, key)
	if err != nil {
		return nil, err
	}
	pass, err := s.replica.Admit(ctx, key)
	if err != nil {
		return nil, err
	}
	defer pass.Leave()
	return popping.Key(ctx, admittedPop{s}, key, func(ctx context.Context) (*backend.Entry, error) {
		res, err := s.replica.Write(ctx, key, register.Change{Kind: register.Pop})
		if err != nil {
			return nil, err
		}
		return core.ToEntryCopy(key, &res.Value), nil
	})
}

// admittedPop has the steps of a pop that has passed admission control.
type admittedPop struct{ s *Service }

// Get charges for the value, because it is too late to refuse the result once the key is deleted.
func (p admittedPop) Get(ctx context.Context, key string, _ backend.GetOptions) (*backend.Entry, error) {
	v, err := p.s.replica.ReadCommitted(ctx, key, false)
	if err != nil || !v.Live {
		return nil, err
	}
	if err := admission.ChargeResult(ctx, len(key)+len(v.Data)); err != nil {
		return nil, err
	}
	return core.ToEntryCopy(key, &v), nil
}

func (p admittedPop) Delete(ctx context.Context, key string, opts backend.DeleteOptions) error {
	c := register.Change{Kind: register.Delete}
	c.Index, c.If = opts.If.Index()
	_, err := p.s.replica.Write(ctx, key, c)
	return err
}
