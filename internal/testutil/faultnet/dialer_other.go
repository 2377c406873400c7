//go:build !linux

package faultnet

import (
	"fmt"
	"net"
	"os/exec"
	"strconv"
	"strings"
)

// CheckSupport returns an error if this system cannot tell which process has opened a connection. Partitions and delays
// depend on that.
func CheckSupport() error {
	if _, err := exec.LookPath("lsof"); err != nil {
		return fmt.Errorf("network partitions require lsof: %w", err)
	}
	return nil
}

// socketName returns the name under which socketsOf lists a TCP socket.
func socketName(local, remote *net.TCPAddr) (name string, isOpen bool) {
	return local.String() + "->" + remote.String(), true
}

// socketsOf returns the names of a process's TCP sockets, or nil if there is no such process.
func socketsOf(pid int) (names []string) {
	// With -F n, lsof prints each name on a line that begins with "n". It fails if it finds nothing.
	out, _ := exec.Command("lsof", "-n", "-P", "-a", "-p", strconv.Itoa(pid), "-i", "TCP", "-F", "n").Output()
	for line := range strings.Lines(string(out)) {
		if name, ok := strings.CutPrefix(line, "n"); ok {
			names = append(names, strings.TrimSpace(name))
		}
	}
	return names
}
