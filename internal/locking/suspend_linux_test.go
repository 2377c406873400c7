package locking

import (
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// The clock that keeps running during suspend is the kernel's uptime.
func TestReadBoottime(t *testing.T) {
	uptime := func() time.Duration {
		text, err := os.ReadFile("/proc/uptime")
		require.NoError(t, err)
		seconds, err := strconv.ParseFloat(strings.Fields(string(text))[0], 64)
		require.NoError(t, err)
		return time.Duration(seconds * float64(time.Second))
	}
	const resolution = 10 * time.Millisecond
	before := uptime()
	ns, ok := readClock(clockBoottime)
	after := uptime()
	require.True(t, ok)
	require.GreaterOrEqual(t, time.Duration(ns), before-resolution)
	require.LessOrEqual(t, time.Duration(ns), after+resolution)

	_, ok = readClock(99)
	require.False(t, ok, "there is no such clock")
}

// Earlier suspensions are included, and the result never decreases.
func TestSuspended(t *testing.T) {
	before, _ := readClock(clockMonotonic)
	boottime, _ := readClock(clockBoottime)
	suspended := newSuspended()
	last := suspended()
	after, _ := readClock(clockMonotonic)
	require.InDelta(t, boottime-before, last, float64(after-before))
	for range 1000 {
		next := suspended()
		require.GreaterOrEqual(t, next, last)
		last = next
	}
}
