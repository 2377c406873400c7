package backend_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/memory"
)

// measured records the size of each listing.
type measured struct {
	backend.Backend
	pages []int
}

func (m *measured) List(ctx context.Context, q backend.ListQuery) (*backend.ListResult, error) {
	r, err := m.Backend.List(ctx, q)
	if err == nil {
		m.pages = append(m.pages, r.Size())
	}
	return r, err
}

// An iterator fetches large pages of small entries, and small pages of large entries.
func TestIteratorPageSizes(t *testing.T) {
	for _, c := range []struct{ size, entries, pages int }{{1, 1500, 9}, {1<<20 - len("0000"), 100, 14}} {
		store := memory.New(backend.DefaultLimits())
		defer func() { require.NoError(t, store.Close()) }()
		m := &measured{Backend: store}
		for i := range c.entries {
			_, err := store.Put(t.Context(), fmt.Sprintf("%04d", i), make([]byte, c.size), backend.PutOptions{})
			require.NoError(t, err)
		}
		n := 0
		for e, err := range backend.Items(t.Context(), m, "") {
			require.NoError(t, err)
			require.Equal(t, fmt.Sprintf("%04d", n), e.Key)
			n++
		}
		require.Equal(t, c.entries, n)
		require.LessOrEqual(t, len(m.pages), c.pages)
		require.LessOrEqual(t, slices.Max(m.pages), backend.PageBytes)
	}
}

// The size of one page says nothing about the values of the next.
func TestIteratorBoundsLargeValuesAfterSmallOnes(t *testing.T) {
	m := &measured{Backend: newStore(t)}
	for i := range 1100 {
		set(t, m, fmt.Sprint("config/", i), "small")
	}
	for i := range 30 {
		set(t, m, fmt.Sprint("files/", i), strings.Repeat("x", 1<<20))
	}
	n := 0
	for _, err := range backend.Values(t.Context(), m, "") {
		require.NoError(t, err)
		n++
	}
	require.Equal(t, 1130, n)
	require.LessOrEqual(t, slices.Max(m.pages), backend.PageBytes)
}
