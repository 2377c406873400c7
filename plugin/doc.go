// Package plugin runs a backend in a child process and calls it over gRPC, using
// github.com/hashicorp/go-plugin. Open is the host's side and Serve the plugin's. The protocol is defined
// in proto/backend.proto, so either side can be replaced by another program.
//
// A host calls Open with a configuration. The plugin is a separate binary or, with package builtin, the host's own.
// The resulting Client implements backend.Backend, ringadmin.Admin and every optional part of the contract that the
// plugin's backend supports; see Client.Capabilities. The state of interactive transactions lives in the plugin, and
// the state of locks in the host.
//
// The plugin inherits none of the host's environment, and the two processes authenticate each other with
// certificates generated for this run. The plugin lives as long as its host does. If the plugin dies or hangs, the host
// notices, and Config.Restart starts another.
//
// The functions Modify, Follow and Lead in package backend cover what most services need, and package plugintest runs a
// ring of plugins in a test.
package plugin
