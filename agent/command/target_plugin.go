package command

import (
	"os"
	"path/filepath"
	"strings"

	"github.com/chord-plugin/chord-plugin/agent/internal/agent"
	"github.com/chord-plugin/chord-plugin/internal/base/shell"
	"github.com/chord-plugin/chord-plugin/internal/base/unixsock"
)

// pluginOr returns the target for the user's one plugin in memory, or else onDefault. Only a host's own command line calls
// a plugin unasked. Any other command may be meant for an agent that is down, so its error merely names the plugins.
func (a *clientFlags) pluginOr(onDefault target) (target, error) {
	dirs := a.pluginsInMemory()
	var flags []string
	for _, dir := range dirs {
		flags = append(flags, "-data-dir "+shell.Quote(dir))
	}
	choices := strings.Join(flags, " or ")
	switch {
	case len(dirs) == 0:
	case !a.inHost:
		onDefault.from += "; for a plugin in memory, use " + choices
	case a.hasDefaultAgent():
		a.announce("calling the agent on " + a.defaultAddr + "; for a plugin in memory, use " + choices)
	case len(dirs) > 1:
		return target{}, usagef("several plugins in memory are running; choose one with %s", choices)
	default:
		a.announce("calling the plugin in memory, as with " + choices)
		a.dataDir = dirs[0] // A command that calls repeatedly must not move on to another ring.
		return target{addr: agent.SocketAddr(a.dataDir), from: "-data-dir"}, nil
	}
	return onDefault, a.checkConsulAddr()
}

// pluginsInMemory returns the socket directories of the user's running plugins in memory, from the first parent that has any.
func (a *clientFlags) pluginsInMemory() (dirs []string) {
	for _, parent := range a.pluginParents {
		entries, _ := os.ReadDir(parent) // Most systems lack one of the parents.
		for _, e := range entries {
			dir := filepath.Join(parent, e.Name())
			if unixsock.IsPluginDir(dir, os.Geteuid()) && a.isServed(dir) {
				dirs = append(dirs, dir)
			}
		}
		if len(dirs) > 0 {
			break
		}
	}
	return dirs
}

// isServed reports whether a process listens on the API's socket in dir. A host that is killed along with its plugin leaves
// the socket behind.
func (a *clientFlags) isServed(dir string) bool {
	conn, err := unixsock.Dial(a.ctx, strings.TrimPrefix(agent.SocketAddr(dir), unixsock.Scheme))
	if err == nil {
		conn.Close()
	}
	return err == nil
}
