//go:build !linux || race

package socket

import "net"

// Direct returns c as it is. The race detector learns from package syscall what a message orders.
func Direct(c net.Conn) net.Conn { return c }
