//go:build mutation

package increment

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/internal/base/mutation"
)

func TestMutations(t *testing.T) {
	defer mutation.Break("", Rules)
	for _, name := range Rules.Names() {
		mutation.Break(name, Rules)
		require.Error(t, followChain(), name)
	}
}
