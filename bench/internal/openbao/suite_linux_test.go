package openbao

import (
	"bytes"
	"io"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/internal/testutil/testbinary"
)

// The counts are exact. The only assertion on time is a lower bound, which shows that the proxies delay the
// requests and holds on a busy machine too.
func TestCostOfRequests(t *testing.T) {
	var out bytes.Buffer
	err := Suite.Run(t.Context(), []string{"-bin", testbinary.Agent(t), "-rounds", "1", "-slice", "20ms", "-samples", "1", "-delay", "5ms"}, &out)
	t.Logf("\n%s", &out)
	require.NoError(t, err)
	calls := map[string]string{}
	for line := range strings.Lines(out.String()) {
		cells := strings.Split(strings.Trim(line, "| \n"), " | ")
		if len(cells) < 7 || cells[0] == "request" {
			continue
		}
		calls[cells[0]] = cells[4]
		require.Equal(t, "0", cells[5], "%s lists no values", cells[0])
		trips, err := strconv.ParseFloat(cells[6], 64)
		require.NoError(t, err)
		require.GreaterOrEqual(t, trips, 1.0, line)
	}
	require.Equal(t, map[string]string{
		"kv v2 write":                    "3",  // Two gets and the commit.
		"kv v2 write of one busy secret": "5",  // Also two gets of old versions.
		"kv v2 read":                     "2",  // Two gets.
		"AppRole login":                  "13", // Six gets, four more for the two commits, and three puts.
		"kv v2 list of 200":              "1",
	}, calls)
}

func TestInvalidFlags(t *testing.T) {
	require.ErrorContains(t, Suite.Run(t.Context(), []string{"-delay=0"}, io.Discard), "must be positive")
	require.ErrorContains(t, Suite.Run(t.Context(), []string{"-workloads=read,nosuch"}, io.Discard), `unknown workload "nosuch"`)
}
