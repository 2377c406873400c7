// Package regress implements `bench regress`. It sends the same traffic to rings of two versions, and fails if
// the new version refuses calls that the base serves, or needs clearly more round trips or traffic for them.
//
// Each ring has two agents and a plugin, which clients reach over HTTP/1.1, HTTP/2 and gRPC. One pair of rings has the
// default settings, and another those that the manual recommends (ring.go). The members are on loopback, or a long
// round trip apart (plan.go). The workloads (workloads.go) make each kind of call with a few clients, in a crowd, and
// mixed. They also transfer large values, upload and read slowly, and watch prefixes with Consul's own client.
//
// The suite compares refused calls, the median latency in round trips, the messages and bytes between members, and what
// watchers receive. verdict.go has the tolerances. A finding counts only if it recurs in every repetition. The suite
// prints rates and CPU time but does not judge them, because all rings share the machine.
//
// Both rings are called with this checkout's Go clients, so a regression in a client does not show. The suite does not
// compare restores, the web UI, changes of membership or distance, or the copying that follows the last bulk trial.
package regress
