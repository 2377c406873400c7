// Package vaultfleet runs real Vault servers on loopback and injects faults into their processes. By
// default each server stores its data in its own plugin process, and the plugins form one ring. The package
// talks to Vault only over HTTP, so it does not depend on Vault's module.
//
// This package serves the project's own tests, and is not for users.
//
// No process outlives the calling program. Close stops them all, and a watchdog kills each server and its
// plugin if the program exits without calling Close. Every wait has a timeout.
package vaultfleet
