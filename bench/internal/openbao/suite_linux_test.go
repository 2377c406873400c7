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

// Without cached reads, the counts are exact. The only assertion on time is a lower bound, which shows that the
// proxies delay the requests and holds on a busy machine too.
func TestCostOfRequests(t *testing.T) {
	t.Parallel()
	calls := map[string]string{}
	for _, cells := range run(t, "-standby-reads=false") {
		calls[cells[0]] = cells[4]
		require.Equal(t, "0", cells[5], "%s lists no values", cells[0])
		trips, err := strconv.ParseFloat(cells[6], 64)
		require.NoError(t, err)
		require.GreaterOrEqual(t, trips, 1.0, cells[0])
	}
	require.Equal(t, map[string]string{
		"kv v2 write":                    "3",  // Two gets and the commit.
		"kv v2 write of one busy secret": "5",  // Also two gets of old versions.
		"kv v2 read":                     "2",  // Two gets.
		"AppRole login":                  "13", // Six gets, four more for the two commits, and three puts.
		"kv v2 list of 200":              "1",
	}, calls)
}

// Whether a read is cached depends on when the change feed reports the writes that prepared it. The adapter's
// own tests have the exact counts.
func TestCachedReads(t *testing.T) {
	t.Parallel()
	rows := run(t, "-workloads=read")
	require.Len(t, rows, 1)
	require.Contains(t, []string{"0", "1", "2"}, rows[0][4])
}

func TestInvalidFlags(t *testing.T) {
	require.ErrorContains(t, Suite.Run(t.Context(), []string{"-delay=0"}, io.Discard), "must be positive")
	require.ErrorContains(t, Suite.Run(t.Context(), []string{"-workloads=read,nosuch"}, io.Discard), `unknown workload "nosuch"`)
}
