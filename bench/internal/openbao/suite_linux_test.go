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

// run makes a brief run, and returns the cells of each row of the table.
func run(t *testing.T, args ...string) (rows [][]string) {
	var out bytes.Buffer
	err := Suite.Run(t.Context(), append(args, "-bin", testbinary.Agent(t), "-rounds", "1", "-slice", "20ms", "-samples", "1", "-delay", "5ms"), &out)
	t.Logf("\n%s", &out)
	require.NoError(t, err)
	for line := range strings.Lines(out.String()) {
		if cells := strings.Split(strings.Trim(line, "| \n"), " | "); len(cells) == 7 && cells[0] != "request" {
			rows = append(rows, cells)
		}
	}
	return rows
}

// The counts are exact. The only assertion on time is a lower bound, which shows that the
// proxies delay the requests and holds on a busy machine too.
func TestCostOfRequests(t *testing.T) {
	t.Parallel()
	calls := map[string]string{}
	for _, cells := range run(t) {
		calls[cells[0]] = cells[4]
		require.Equal(t, "0", cells[5], "%s lists no values", cells[0])
		trips, err := strconv.ParseFloat(cells[6], 64)
		require.NoError(t, err)
		if cells[4] != "0" {
			require.GreaterOrEqual(t, trips, 1.0, cells[0])
		}
	}
	require.Equal(t, map[string]string{
		"kv v2 write":                    "1", // The commit.
		"kv v2 write of one busy secret": "1",
		"kv v2 read":                     "0",
		"AppRole login":                  "3", // Three puts.
		"kv v2 list of 200":              "0",
	}, calls)
}

func TestReadsAreLocalWithStandbyReads(t *testing.T) {
	t.Parallel()
	rows := run(t, "-workloads=read", "-standby-reads=true")
	require.Len(t, rows, 1)
	require.Equal(t, "0", rows[0][4])
}

func TestInvalidFlags(t *testing.T) {
	require.ErrorContains(t, Suite.Run(t.Context(), []string{"-delay=0"}, io.Discard), "must be positive")
	require.ErrorContains(t, Suite.Run(t.Context(), []string{"-workloads=read,nosuch"}, io.Discard), `unknown workload "nosuch"`)
}
