package plugin

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/internal/testutil/testbinary"
)

var binary string

func TestMain(m *testing.M) {
	if isEchoProcess() {
		serveEcho()
		os.Exit(0)
	}
	testbinary.Main(m, "../../../..", func(dir string) { binary = filepath.Join(dir, "chord-plugin") }, "./cmd/chord-plugin")
}

// Every workload is measured on every target, with finite results.
func TestSuite(t *testing.T) {
	var out bytes.Buffer
	require.NoError(t, Suite.Run(t.Context(), []string{"-bin", binary, "-short"}, &out))
	t.Log("\n" + out.String())
	rows := map[string]int{}
	for _, name := range []string{"in process", "plugin", "echo"} {
		for line := range strings.Lines(out.String()) {
			if strings.Contains(line, " "+name+" ") && strings.Contains(line, "KiB") {
				rows[name]++
			}
		}
	}
	n := len(workloads())
	require.Equal(t, map[string]int{"in process": n, "plugin": n, "echo": n}, rows)
	require.Regexp(t, `Goal: at most 1\.3 in both\. Met in \d+ of 10 cases\.`, out.String())
	require.NotContains(t, out.String(), "NaN")
	require.NotContains(t, out.String(), "Inf")
}

// A measurement has plausible figures, and fails if a read returns the wrong size.
func TestMeasure(t *testing.T) {
	echo, err := openEcho()
	require.NoError(t, err)
	defer func() { require.NoError(t, echo.close()) }()
	b := &bench{slice: shortSlice}
	f, err := b.measure(t.Context(), echo, workload{operation: "get", size: small, clients: 4})
	require.NoError(t, err)
	require.Positive(t, f.rate)
	require.Positive(t, f.p50)
	require.LessOrEqual(t, f.p50, f.p99)

	short := *echo
	short.put = func(ctx context.Context, _ string, _ []byte) error { return echo.put(ctx, "", nil) }
	_, err = b.measure(t.Context(), &short, workload{operation: "get", size: small, clients: 1})
	require.ErrorContains(t, err, "read 0 bytes, want 1024")
}
