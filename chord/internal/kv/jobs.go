package kv

import (
	"context"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
)

// jobPrefix starts the keys through which nodes agree on who runs a periodic job. They are not records, which
// belong to snapshots and imply ACLs.
const jobPrefix = "\x00job/"

// JobState returns the state of a periodic job, or nil if it has none.
func (s *Service) JobState(ctx context.Context, job string) (*backend.Entry, error) {
	return s.readInternal(ctx, jobPrefix, job, false)
}

// SwapJobState replaces the state of a periodic job if its modify index is index, where 0 means no state.
func (s *Service) SwapJobState(ctx context.Context, job string, state []byte, index uint64) error {
	if err := s.core.Limits.CheckKey(job); err != nil {
		return core.WithoutKey(err)
	}
	return s.changeInternal(ctx, jobPrefix, []backend.TxnOp{{Verb: backend.VerbCAS, Key: job, Value: state, Index: index}})
}
