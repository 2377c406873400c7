package main

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestCommandLine(t *testing.T) {
	for _, test := range []struct {
		args           string
		status         int
		stdout, stderr string
	}{
		{args: "", status: 2, stderr: "Usage: bench SUITE"},
		{args: "help", stdout: "\n  peers "},
		{args: "help peers", stdout: "-workloads"},
		{args: "nosuch", status: 2, stderr: "unknown suite \"nosuch\"\n\nUsage: bench SUITE"},
		{args: "peers -nosuch", status: 2, stderr: `Run "bench peers -h"`},
		{args: "peers -page /dev/null", status: 1, stderr: "bench peers: /dev/null"},
	} {
		t.Run(test.args, func(t *testing.T) {
			var stdout, stderr strings.Builder
			require.Equal(t, test.status, run(t.Context(), strings.Fields(test.args), &stdout, &stderr))
			require.Contains(t, stdout.String(), test.stdout)
			require.Contains(t, stderr.String(), test.stderr)
		})
	}
}

func TestEverySuiteHasHelpAndRejectsArguments(t *testing.T) {
	for _, s := range suites {
		var out strings.Builder
		require.NoError(t, s.Run(t.Context(), []string{"-h"}, &out))
		require.Contains(t, out.String(), s.Summary)
		require.Contains(t, out.String(), "-bin ", "the Makefile passes -bin to every suite")
		require.ErrorContains(t, s.Run(t.Context(), []string{"extra"}, &out), `unexpected argument "extra"`)
	}
}
