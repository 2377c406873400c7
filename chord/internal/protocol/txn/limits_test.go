package txn

import (
	"fmt"
	"os"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestManualStatesTheLimitsOfReads(t *testing.T) {
	page, err := os.ReadFile("../../../../docs/limits.md")
	require.NoError(t, err)
	require.Contains(t, string(page), fmt.Sprintf("| reads | %d MiB of values | any number of calls, up to %d,%03d keys,",
		MaxReadBytes>>20, MaxReads/1000, MaxReads%1000))
}
