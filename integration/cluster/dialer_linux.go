package cluster

import (
	"fmt"
	"net"
	"time"

	"github.com/prometheus/procfs"
)

// checkProcfs returns an error if the dialer of a connection cannot be
// identified on this system.
func checkProcfs() error {
	if _, err := tcpSockets(); err != nil {
		return fmt.Errorf("network partitions require /proc: %w", err)
	}
	return nil
}

// dialer returns the member whose process holds the other end of a loopback
// connection, or nil if no member does.
func (n *Network) dialer(c net.Conn) *Member {
	inode, ok := socketInode(c.RemoteAddr().(*net.TCPAddr), c.LocalAddr().(*net.TCPAddr))
	if !ok || inode == 0 {
		return nil // already closed
	}
	// Connections that arrive during a scan wait for it and share its result, so scans cannot pile up. A
	// socket that a later scan has missed was closed in the meantime, and does not need another one.
	arrived := time.Now()
	n.socketsMu.Lock()
	defer n.socketsMu.Unlock()
	target := fmt.Sprintf("socket:[%d]", inode)
	if n.sockets[target] == nil && n.scanned.Before(arrived) {
		n.sockets, n.scanned = map[string]*Member{}, time.Now()
		for _, m := range n.members {
			for _, open := range openFiles(int(m.pid.Load())) {
				n.sockets[open] = m
			}
		}
	}
	return n.sockets[target]
}

func tcpSockets() (procfs.NetTCP, error) {
	fs, err := procfs.NewDefaultFS()
	if err != nil {
		return nil, err
	}
	return fs.NetTCP()
}

// socketInode looks up an IPv4 TCP socket. It scans the kernel's table only if the kernel does not support
// queries, because a scan is slow enough to starve a large ring of connections on a busy machine.
func socketInode(local, remote *net.TCPAddr) (inode uint64, found bool) {
	if canQuery() {
		inode, err := queryInode(local, remote)
		return inode, err == nil
	}
	sockets, err := tcpSockets()
	if err != nil {
		return 0, false
	}
	for _, s := range sockets {
		if s.LocalPort == uint64(local.Port) && s.RemPort == uint64(remote.Port) && s.LocalAddr.Equal(local.IP) && s.RemAddr.Equal(remote.IP) {
			return s.Inode, true
		}
	}
	return 0, false
}

// openFiles returns the targets of a process's file descriptors, or nil if there is no such process.
func openFiles(pid int) []string {
	p, err := procfs.NewProc(pid)
	if err != nil {
		return nil
	}
	targets, _ := p.FileDescriptorTargets() // fails if the process has exited
	return targets
}
