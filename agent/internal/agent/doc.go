// Package agent loads a node's settings and runs the node with its HTTP API, the socket in its data
// directory, the web UI, metrics, scheduled snapshots and certificate reloading. The node can be a standalone
// agent, a plugin process, or embedded in a host.
package agent
