package cliffs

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

var binary string

func TestMain(m *testing.M) {
	if isChild, err := Suite.RunChild(os.Args[1:]); isChild {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	testbinary.Main(m, "../../../..", func(dir string) { binary = filepath.Join(dir, "chord-plugin") }, "./cmd/chord-plugin")
}

// Each kind of scenario runs briefly, up to its last result.
func TestScenarios(t *testing.T) {
	for name, last := range map[string]string{
		"overload": "etcd .* peak memory", "expiry": "etcd .* keys are gone", "client": "ring .* messages per locked put",
		"popular": "etcd .* per transaction", "large": "etcd .* missed puts", "held": "etcd .* per listing",
		"deleted": "etcd .* per listing", "down": "etcd .* per locked put",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var out strings.Builder
			require.NoError(t, Suite.Run(t.Context(), []string{"-bin", binary, "-scenes", name, "-factors=1", "-scale=0.002", "-each=20ms"}, &out))
			require.Regexp(t, last+"\n$", out.String())
		})
	}
}

func TestUnknownScenario(t *testing.T) {
	require.ErrorContains(t, Suite.Run(t.Context(), []string{"-scenes=storm"}, io.Discard), "choose from client, deleted")
}
