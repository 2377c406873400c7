package hostring

import (
	"context"
	"os"
	"slices"

	"github.com/prometheus/procfs"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/internal/harness/process"
)

// Plugins returns the PIDs of the running plugins that this program has started, oldest first. It requires
// Linux.
func (r *Ring) Plugins() []int {
	r.t.Helper()
	children, err := process.Children(os.Getpid())
	require.NoError(r.t, err)
	var pids []int
	for _, pid := range children {
		p, err := procfs.NewProc(pid)
		if err != nil {
			continue // it has exited
		}
		// A plugin has no arguments, unlike an agent. A zombie has no command line.
		if args, err := p.CmdLine(); err == nil && slices.Equal(args, []string{r.binary}) {
			pids = append(pids, pid)
		}
	}
	return pids
}

// EndSessions destroys all sessions, as an operator might, and returns their number.
func (r *Ring) EndSessions() int {
	r.t.Helper()
	ctx, cancel := context.WithTimeout(r.t.Context(), timeout)
	defer cancel()
	agent, err := r.Members[0].Client()
	require.NoError(r.t, err)
	all, err := agent.Sessions(ctx)
	require.NoError(r.t, err)
	for _, s := range all {
		require.NoError(r.t, agent.DestroySession(ctx, s.ID))
	}
	return len(all)
}
