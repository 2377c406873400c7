//go:build unix

package agent

import "syscall"

// fileLimit returns how many files the process may open.
func fileLimit() int {
	var limit syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit) != nil {
		return minFiles
	}
	return int(min(limit.Cur, maxFiles))
}
