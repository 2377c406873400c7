package plugin

import (
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"
)

func TestSocketDirErrorNamesVariables(t *testing.T) {
	_, err := makeSocketDir(hclog.NewNullLogger(), "", "missing")
	require.ErrorContains(t, err, "missing")
	require.ErrorContains(t, err, "TMPDIR or PLUGIN_UNIX_SOCKET_DIR")
}
