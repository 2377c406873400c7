//go:build !unix

package plugin

import "os"

// watchLifeline returns a channel that is never closed. On these systems, a plugin does not notice that its host has died.
func watchLifeline(*os.File) <-chan struct{} { return nil }
