package strain

import (
	"bytes"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/internal/testutil/testbinary"
)

// TestScenarios runs each default scenario briefly, with few callers.
func TestScenarios(t *testing.T) {
	var out bytes.Buffer
	b := &bench{
		binary: testbinary.Agent(t), duration: 50 * time.Millisecond, thinkTime: 10 * time.Millisecond,
		rounds: 1, callerCounts: []int{2, 4}, ringSizes: []int{1, 2}, out: &out,
	}
	err := b.run(t.Context(), strings.Split(defaultScenarios, ","))
	t.Logf("\n%s", &out)
	require.NoError(t, err)
	require.Equal(t, 18, strings.Count(out.String(), " ops/s"))
	require.Equal(t, 2, strings.Count(out.String(), " of the peak"))
	require.NotContains(t, out.String(), "invalid")
}

func TestUnknownScenario(t *testing.T) {
	require.ErrorContains(t, Suite.Run(t.Context(), []string{"-scenes=link,storm"}, io.Discard), defaultScenarios)
}
