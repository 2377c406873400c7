// Package admission implements admission control with an adaptive concurrency limit and load shedding.
//
// If all operations start at once, each takes as long as all of them together, and most time out halfway:
// the work is spent, and the outcome is indeterminate. A Gate therefore runs a limited number at a time and
// queues the rest. It rejects an operation that would wait too long before that operation has started.
//
// A rejected operation has no effect. Its caller should back off all the same, because rejections also cost CPU time.
// The operations that started before the first sign of overload can still time out; limit.go then lowers the limit.
//
// A node has one gate for data, and another for sessions and locks, so that a failover does not queue behind data.
// Large writes first pass a BulkGate, which counts bytes. Renewals, health checks and the change feed pass none. The
// HTTP client and the plugin's client have gates of their own in front of their connections.
package admission
