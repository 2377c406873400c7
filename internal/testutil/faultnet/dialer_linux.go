package faultnet

import (
	"fmt"
	"net"

	"github.com/prometheus/procfs"
)

// CheckSupport returns an error if this system cannot tell which process has opened a connection. Partitions and delays
// depend on that.
func CheckSupport() error {
	if _, err := tcpSockets(); err != nil {
		return fmt.Errorf("network partitions require /proc: %w", err)
	}
	return nil
}

// socketName returns the name under which socketsOf lists a TCP socket, if that is still open.
func socketName(local, remote *net.TCPAddr) (name string, isOpen bool) {
	inode, found := socketInode(local, remote)
	return fmt.Sprintf("socket:[%d]", inode), found && inode != 0
}

func tcpSockets() (procfs.NetTCP, error) {
	fs, err := procfs.NewDefaultFS()
	if err != nil {
		return nil, err
	}
	//lint:ignore SA1019 Its replacement is netlink, and this is the fallback for kernels that answer no query there.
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

// socketsOf returns the targets of a process's file descriptors, or nil if there is no such process.
func socketsOf(pid int) []string {
	p, err := procfs.NewProc(pid)
	if err != nil {
		return nil
	}
	targets, _ := p.FileDescriptorTargets() // fails if the process has exited
	return targets
}
