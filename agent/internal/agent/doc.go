// Package agent loads a node's settings and runs the node with its HTTP API, the socket in its data
// directory, the web UI, metrics, scheduled snapshots and certificate reloading. The node can be a standalone
// agent, a plugin process, or embedded in a host.
//
// A member that has data starts, serves and stops through a failure of anything around it: the backup target
// (snapshots_run.go), the audit log and the reader of its log (backlog.go), the metrics port, the socket in the data
// directory, or DNS (hostnames.go). It stays ready, reports the failure in its status, and recovers when the cause is
// gone.
package agent
