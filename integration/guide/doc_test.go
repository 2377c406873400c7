// Package guide follows the manual as a user would. It extracts the commands of docs/first-day.md and of the pages for
// the first year, and runs them as printed, with the built package and official Vault, on machines with real systemd.
//
// The machines are containers on a private bridge. They run in a lab, which is either a set of namespaces on this
// machine (make guide-test) or a Debian guest under qemu (make vm-test). The test stays outside, so that it can cut
// the guest's power, and calls a copy of itself in the lab.
//
// This package serves the project's own tests, and is not for users.
//
// # The tests
//
// TestGuide moves three servers from Raft to a ring, and takes that cluster through renewed certificates, a scrape with
// the packaged alerts, reboots, a power cut under writes, a late network, replaced machines and a restore. After each
// step, status -check must pass on every machine. TestGuideStandby runs the follower's service. Only make vm-test also
// runs TestUpgrade and TestDocker.
//
// Only the guest's power cut loses data that was not synced. In namespaces, it just kills the processes. Neither tears
// a sector.
//
// # Editing the pages
//
// Begin each block of commands in docs/first-day.md with the comment that says where it runs; manual_test.go lists
// them. Each command gets a new shell and no answers to questions, and must succeed at once, except that the test
// repeats chord-plugin status. maxTyped limits the number of commands.
package guide
