//go:build unix

package openfiles

import "syscall"

// usual is assumed if the system does not report the limit.
const usual = 4096

// Limit returns how many files the process may open.
func Limit() int {
	var limit syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit) != nil {
		return usual
	}
	return int(min(limit.Cur, unlimited))
}
