//go:build !unix

package agent

// fileLimit returns how many files the process may open.
func fileLimit() int { return maxFiles }
