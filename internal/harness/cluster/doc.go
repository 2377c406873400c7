// Package cluster runs rings of real agents on loopback, one process per member, and injects faults:
// SIGKILL, SIGSTOP, a full disk, network partitions and latency. It builds on package process.
//
// This package serves the project's own tests, and is not for users.
//
// No process outlives the calling program. Close stops them all, and a watchdog kills each one if the
// program exits without calling Close. Every wait has a timeout.
package cluster
