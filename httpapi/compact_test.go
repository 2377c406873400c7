package httpapi

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/memory"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
)

// slowCompactor succeeds on the third request. The first two time out.
type slowCompactor struct {
	*memory.Store
	calls atomic.Int32
}

func (s *slowCompactor) Compact(ctx context.Context) (*ringadmin.CompactReport, error) {
	if s.calls.Add(1) < 3 {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	return &ringadmin.CompactReport{Name: "a", BytesBefore: 9, BytesAfter: 2}, nil
}

func TestCompactOutlastsTheAgentsTimeout(t *testing.T) {
	n := serve(t, func(cfg *Config) {
		cfg.Backend, cfg.MaxTimeout = &slowCompactor{Store: cfg.Backend.(*memory.Store)}, 20*time.Millisecond
	})
	report, err := n.client().Compact(t.Context())
	require.NoError(t, err)
	require.Equal(t, &ringadmin.CompactReport{Name: "a", BytesBefore: 9, BytesAfter: 2}, report)
}

func TestCompactNeedsACompactor(t *testing.T) {
	_, err := serve(t, nil).client().Compact(t.Context())
	require.ErrorIs(t, err, backend.ErrInvalid)
	require.ErrorContains(t, err, "no store to compact")
}
