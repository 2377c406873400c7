//go:build !linux

package unixsock

import "net"

func newTracker(*net.UnixConn) Tracker { return nil }
