package command

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/agent/internal/ringdir"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
)

func TestStatusComparesTheRingWithItsMachines(t *testing.T) {
	dir := t.TempDir()
	machines := []ringdir.Machine{{Name: "a", Address: "127.0.78.1"}, {Name: "b", Address: "127.0.78.2"}}
	res, err := ringdir.Init(dir, ringdir.Request{Machines: machines})
	require.NoError(t, err)
	var stderr strings.Builder
	a := &clientFlags{streams: &streams{ctx: t.Context(), stderr: &stderr}, timeout: time.Minute, picked: knownRing{res.Ring, dir}}
	complete, err := a.addOtherMachines(&ringadmin.Status{Name: "a"})
	require.NoError(t, err)
	require.False(t, complete)
	require.Regexp(t, "^could not ask b for its own problems: .*\n.*init -drop b\n$", stderr.String())

	_, err = a.addOtherMachines(&ringadmin.Status{Name: "a", Alive: 3})
	require.NoError(t, err)
	require.Contains(t, stderr.String(), "3 members are running, but init knows only 2 machines")
}

func TestCheckFailsWhileAMemberCopiesItsKeys(t *testing.T) {
	require.True(t, isHealthy(&ringadmin.Status{State: "serving", Quorum: true}))
	require.False(t, isHealthy(&ringadmin.Status{State: "serving", Quorum: true, NotReady: "it lacks copies"}))
	require.False(t, isHealthy(&ringadmin.Status{State: "serving", Quorum: true, Change: "ring change in progress"}))
}
