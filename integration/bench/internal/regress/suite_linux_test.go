package regress

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/internal/testutil/testbinary"
)

// The new version is the same binary, except that its agents have a lower limit on values.
func TestSuiteFindsARefusal(t *testing.T) {
	base := testbinary.Agent(t)
	next := filepath.Join(t.TempDir(), "stricter")
	wrapper := fmt.Sprintf(`#!/bin/sh
[ "$1" = agent ] && exec %[1]q "$@" -http-max-value-size 1024
exec %[1]q "$@"
`, base)
	require.NoError(t, os.WriteFile(next, []byte(wrapper), 0o700))

	var out strings.Builder
	err := Suite.Run(t.Context(), []string{"-short", "-base", base, "-bin", next, "-workloads", "put,put-medium"}, &out)
	t.Logf("\n%s", &out)
	require.ErrorContains(t, err, "put-medium, HTTP/2, 100ms, defaults: refusals of put of a medium value: ")
	require.NotContains(t, err.Error(), "small value")
	require.NotContains(t, err.Error(), overPlugin+",")
	// The proxies must recognize the frames of a real mesh. Without them, the row has one figure less.
	require.Regexp(t, `(?m)^ *put +\S+ +loopback( +\S+ > \S+){4} *$`, out.String())
}

func TestInvalidFlags(t *testing.T) {
	require.ErrorContains(t, Suite.Run(t.Context(), nil, io.Discard), "-base is required")
	err := Suite.Run(t.Context(), []string{"-base", "x", "-workloads", "nosuch"}, io.Discard)
	require.ErrorContains(t, err, `unknown workload "nosuch"; choose from get, `)
}
