// Package integration holds fault-injection tests that run real agents as processes. The tests use SIGKILL,
// SIGSTOP, full disks and network partitions, both on a stable ring and during ring changes. Workloads run
// against all members in the meantime. At the end, each workload reads its keys back and checks its
// history: load tests single keys, bank and lists test transactions, and locks tests locks.
//
// TestRollouts runs the example service in network namespaces, and replaces its copies as an orchestrator would.
//
// This package serves the project's own tests, and is not for users.
//
// Clock skew is left to chord/internal/sim/ringsim, because giving a process a different clock requires
// privileges or a preloaded library.
package integration
