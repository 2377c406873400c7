package plugin

import (
	"context"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/memory"
)

// unbounded is the backend of a plugin that does not know ListQuery.Bytes.
type unbounded struct {
	backend.Backend
	asked *int
}

func (b unbounded) List(ctx context.Context, q backend.ListQuery) (*backend.ListResult, error) {
	*b.asked, q.Bytes = q.Bytes, 0
	return b.Backend.List(ctx, q)
}

func TestHostTruncatesAListingThatThePluginHasNot(t *testing.T) {
	asked := 0
	c, _ := connect(t, unbounded{memory.New(backend.DefaultLimits()), &asked}, nil)
	var last uint64
	for i := range 8 {
		var err error
		last, err = c.Put(t.Context(), fmt.Sprint(i), make([]byte, 1<<20), backend.PutOptions{})
		require.NoError(t, err)
	}
	page, err := c.List(t.Context(), backend.ListQuery{Values: true, Bytes: 3 << 20})
	require.NoError(t, err)
	require.Equal(t, 3<<20, asked)
	require.Equal(t, []string{"0", "1"}, page.Names())
	require.True(t, page.More)
	require.Equal(t, last, page.Index)
}
