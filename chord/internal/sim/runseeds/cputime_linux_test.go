package main

import (
	"os/exec"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestOnlyCPUTimeCounts(t *testing.T) {
	const limit = 100 * time.Millisecond
	spinning := exec.CommandContext(t.Context(), "sh", "-c", "while :; do :; done")
	require.ErrorContains(t, runWithinCPUTime(spinning, limit), "killed")

	waiting := exec.CommandContext(t.Context(), "sleep", "0.3")
	require.NoError(t, runWithinCPUTime(waiting, limit))
}
