// Package deadman has the kernel kill the process unless that keeps resetting a timer. Unlike a goroutine, the timer also
// fires in a process that is stopped, swapped out or starved.
package deadman
