// Package guide follows the manual as a user would. It extracts the commands of docs/first-day.md and of the pages for
// the first year, and runs them as printed, with the built package and official Vault, on machines with real systemd.
//
// The machines are containers on a private bridge. They run in a lab, which is either a set of namespaces on this
// machine (make guide-test) or a Debian guest under qemu (make vm-test). The test stays outside, so that it can cut
// the guest's power, and calls a copy of itself in the lab.
//
// This package serves the project's own tests, and is not for users.
package guide
