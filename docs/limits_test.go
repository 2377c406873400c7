package docs_test

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/internal/opentx"
)

const (
	kib = 1 << 10
	mib = 1 << 20
)

// TestLimits checks that the limits in docs/limits.md match the constants in the code.
func TestLimits(t *testing.T) {
	page := readFile(t, "limits.md")
	for _, row := range []string{
		fmt.Sprintf("| a key | 1 to %s bytes of UTF-8", thousands(backend.DefaultMaxKeySize)),
		fmt.Sprintf("| a value | %d MiB (", backend.DefaultMaxValueSize/mib),
		fmt.Sprintf("| members of a ring | %s |", thousands(ring.MaxMembers)),
		fmt.Sprintf("| copies of a key | %d |", ring.MaxReplicas),
		fmt.Sprintf("| TTL of a session | %.0f s to %.0f h, or none |", backend.MinTTL.Seconds(), backend.MaxTTL.Hours()),
		fmt.Sprintf("| lock delay of a session | %.0f minute |", backend.MaxLockDelay.Minutes()),
		fmt.Sprintf("| name of a session | %d bytes |", backend.MaxSessionName),
		fmt.Sprintf("| data of a session | %d KiB |", backend.MaxSessionData/kib),
		fmt.Sprintf("| locks with a raised fence | %s;", thousands(backend.MaxFences)),
		fmt.Sprintf("; %s keys in a result; a wait of %.0f minutes |", thousands(backend.MaxChangedKeys), backend.MaxChangesWait.Minutes()),
		fmt.Sprintf("| writes | %d operations, %d MiB of values | %d MiB of keys and values; each key counts as at least %d bytes |",
			backend.MaxTxnOps, backend.MaxTxnSize/mib, backend.MaxTxSize/mib, backend.MinTxWrite),
		fmt.Sprintf("| deletes of a whole tree | %s keys |", thousands(backend.MaxTxnTree)),
		fmt.Sprintf("with %d MiB written together |", opentx.MaxBytes/mib),
	} {
		require.Contains(t, page, row)
	}
}

// thousands formats a number below a million with a thousands separator.
func thousands(n int) string {
	if n < 1000 {
		return fmt.Sprint(n)
	}
	return fmt.Sprintf("%d,%03d", n/1000, n%1000)
}
