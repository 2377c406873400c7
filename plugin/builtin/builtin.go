// Package builtin links the plugin into its host, so that a service is a single binary:
//
//	func main() {
//		builtin.Main()
//		store, err := plugin.Open(ctx, plugin.Config{DataDir: "/data"})
//
// The plugin still runs in a process of its own. That process initializes all packages of the host, without the host's
// arguments or environment, so their init functions must neither depend on those nor print to standard output.
//
// A dependency of the node imports expvar, which adds /debug/vars to http.DefaultServeMux. Give a public server a mux of
// its own.
package builtin

import (
	"os"

	"github.com/chord-plugin/chord-plugin/agent/command"
	"github.com/chord-plugin/chord-plugin/plugin"
	"github.com/chord-plugin/chord-plugin/plugin/internal/self"
)

// Main must be the first call in main, or in TestMain. In two cases, it takes over the process and never returns:
//
//   - plugin.Open has started the process as its plugin.
//   - The first argument is "chord-plugin". The others are then a command of that program, as in
//     "service chord-plugin status -data-dir /data". A command that is given no agent, and finds none, calls the user's
//     one plugin in memory.
//
// Otherwise it only allows plugin.Open to take an empty Config.Path.
func Main() {
	switch {
	case plugin.Launched():
		command.HostMain(nil)
	case len(os.Args) > 1 && os.Args[1] == "chord-plugin":
		command.HostMain(os.Args[2:])
	}
	self.Serves.Store(true)
}
