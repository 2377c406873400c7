package list

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/listing"
	"github.com/chord-plugin/chord-plugin/internal/admission"
)

// TestSharedListing checks that one listing serves all callers that wait together, and that a canceled
// caller does not affect the others.
func TestSharedListing(t *testing.T) {
	var s sharedLists
	q := backend.ListQuery{Prefix: "p"}
	began, proceed := make(chan struct{}), make(chan struct{})
	lists := 0
	list := func(*listing.Cache) (*backend.ListResult, *listing.Cache, error) {
		if lists++; lists == 1 {
			close(began)
			<-proceed
		}
		return &backend.ListResult{Index: uint64(lists)}, nil, nil
	}
	// The first caller has its own channel, because the next batch may be answered before it returns.
	first, results := make(chan uint64, 1), make(chan uint64, 20)
	type listFunc = func(*listing.Cache) (*backend.ListResult, *listing.Cache, error)
	ask := func(ctx context.Context, list listFunc, results chan<- uint64) {
		if res, err := s.share(ctx, q, list); err == nil {
			results <- res.Index
		} else {
			results <- 0
		}
	}
	go ask(t.Context(), list, first)
	<-began
	gone, leave := context.WithCancel(t.Context())
	over := func(*listing.Cache) (*backend.ListResult, *listing.Cache, error) { return nil, nil, context.Canceled }
	go ask(gone, over, results)
	for range 10 {
		go ask(t.Context(), list, results)
	}
	require.Eventually(t, func() bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		return s.byQuery[q].next != nil && s.byQuery[q].next.waiting == 11
	}, 10*time.Second, time.Millisecond)
	leave()
	require.Zero(t, <-results)
	close(proceed)
	require.EqualValues(t, 1, <-first)
	for range 10 {
		require.EqualValues(t, 2, <-results)
	}
	require.False(t, s.byQuery[q].busy)
}

// Each caller's own meter decides whether it gets a result beyond the bound, whoever has run the listing.
func TestMeterRefusesSharedResult(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s sharedLists
		q := backend.ListQuery{Values: true, Bytes: 1}
		proceed := make(chan struct{})
		list := func(*listing.Cache) (*backend.ListResult, *listing.Cache, error) {
			<-proceed
			return &backend.ListResult{Items: []backend.ListItem{{Name: "large"}}}, nil, nil
		}
		refusing := admission.WithMeter(t.Context(), func(int) error { return backend.ErrNotReady })
		callers := []context.Context{refusing, refusing, refusing, t.Context()}
		errs := make([]error, len(callers))
		for i, ctx := range callers {
			go func() { _, errs[i] = s.share(ctx, q, list) }()
			synctest.Wait()
		}
		close(proceed)
		synctest.Wait()
		require.Equal(t, []error{backend.ErrNotReady, backend.ErrNotReady, backend.ErrNotReady, nil}, errs)
	})
}
