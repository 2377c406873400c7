package kv

import (
	"context"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/listing"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/internal/admission"
)

// popTries is how often Pop tries to delete the version that it has read, before it pops unconditionally.
const popTries = 3

// Pop deletes a key and returns its entry, or nil if it does not exist.
//
// Any quorum can tell whether a change happened, but only its proposer knows which value it removed, and
// the proposer may be slow or dead. Pop therefore reads first and deletes conditionally. It relies on the
// proposer only if other writers intervene repeatedly.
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
	for range popTries {
		v, err := s.replica.ReadCommitted(ctx, key, false)
		if err != nil || !v.Live {
			return nil, err
		}
		if err := admission.ChargeResult(ctx, len(key)+len(v.Data)); err != nil {
			return nil, err
		}
		_, err = s.replica.Write(ctx, key, register.Change{Kind: register.Delete, If: true, Index: v.Index()})
		if err == nil {
			return core.ToEntryCopy(key, &v), nil
		}
		if backend.CodeOf(err) != backend.Conflict {
			return nil, err
		}
	}
	res, err := s.replica.Write(ctx, key, register.Change{Kind: register.Pop})
	if err != nil {
		return nil, err
	}
	return core.ToEntryCopy(key, &res.Value), nil
}

// popItemKeys is how many keys PopItem lists at a time, so that a caller that loses the race for the first
// key can try another.
const popItemKeys = 16

// PopItem pops some key. It returns nil if there are no keys.
func (s *Service) PopItem(ctx context.Context) (*backend.Entry, error) {
	for {
		page, err := s.list.Query(ctx, listing.Query{Limit: popItemKeys})
		if err != nil {
			return nil, err
		}
		for i := range page.Items {
			e, err := s.Pop(ctx, page.Items[i].Name)
			if err != nil || e != nil {
				return e, err
			}
		}
		if len(page.Items) == 0 {
			return nil, nil
		}
	}
}
