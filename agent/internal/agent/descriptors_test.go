package agent

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/internal/base/connlimit"
	"github.com/chord-plugin/chord-plugin/internal/base/openfiles"
)

func TestShareFiles(t *testing.T) {
	for _, c := range []struct{ limit, blockingQueries, kept int }{
		{1024, 500, 256},
		{2048, 500, nodeFiles},
		{4096, 2000, nodeFiles},
		{65536, 16384, maxNodeFiles},
	} {
		s := shareFiles(c.limit, Standalone)
		require.GreaterOrEqual(t, s.api*int(connlimit.Low)/32, c.blockingQueries, c.limit)
		require.Equal(t, c.kept, c.limit-s.api-s.socket-s.metrics, c.limit)
		require.LessOrEqual(t, openfiles.Tables(c.limit), c.kept/2, "the store's tables fit beside all connections")
	}
}
