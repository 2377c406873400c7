//go:build !unix

package openfiles

// Limit returns how many files the process may open.
func Limit() int { return unlimited }
