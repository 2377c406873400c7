package increments

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/internal/testutil/testbinary"
)

func TestSuite(t *testing.T) {
	var out bytes.Buffer
	require.NoError(t, Suite.Run(t.Context(), []string{"-bin", testbinary.Agent(t), "-keys=500", "-increments=10"}, &out))
	require.Contains(t, out.String(), "restore of 500 keys and 10 increments")
	require.Contains(t, out.String(), "promotion with")
}
