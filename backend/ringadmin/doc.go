// Package ringadmin defines the operator's view of a ring: its status, members and zones, their changes, and backups.
// These are the arguments and results of calls such as Status, Members and Remove, which a plugin's client, a node and a
// client of an agent have in addition to backend.Store. Errors are those of package backend.
package ringadmin
