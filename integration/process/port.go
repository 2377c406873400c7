package process

import (
	"fmt"
	"math/rand/v2"
	"net"
	"runtime"
	"strconv"
	"sync"
	"syscall"
)

// Ports come from below the ephemeral range. Otherwise an outgoing connection could occupy the port of a
// member that is down, and the member could not restart.
const (
	lowestPort  = 10000
	highestPort = 30000
)

// A process reserves a block of ports by listening on the block's first port. Otherwise the tests of another package
// could choose the port of a member that has yet to start.
const (
	portsPerBlock = 50
	portBlocks    = (highestPort - lowestPort) / portsPerBlock
)

var ports struct {
	mu sync.Mutex
	// blocks keeps the reservations open until the process exits.
	blocks []net.Listener
	// unused holds the reserved ports that FreeAddr has not tried yet.
	unused []int
}

// FreeAddr returns a loopback address that is free for both TCP and UDP. Until this process exits, FreeAddr does not
// return that address again, here or in another process.
func FreeAddr() (string, error) {
	ports.mu.Lock()
	defer ports.mu.Unlock()
	for {
		if len(ports.unused) == 0 {
			if err := reserveBlock(); err != nil {
				return "", err
			}
		}
		addr := loopback(ports.unused[0])
		ports.unused = ports.unused[1:]
		if checkFree(addr) == nil {
			return addr, nil
		}
	}
}

// FreeAddrs calls FreeAddr n times.
func FreeAddrs(n int) ([]string, error) {
	addrs := make([]string, n)
	for i := range addrs {
		var err error
		if addrs[i], err = FreeAddr(); err != nil {
			return nil, err
		}
	}
	return addrs, nil
}

// reserveBlock adds a block to ports. The caller must hold ports.mu.
func reserveBlock() error {
	var last error
	// A random block is unlikely to be one that the members of an earlier test still send to.
	for _, block := range rand.Perm(portBlocks) {
		first := lowestPort + block*portsPerBlock
		reservation, err := net.Listen("tcp", loopback(first))
		if err != nil {
			last = err
			continue
		}
		ports.blocks = append(ports.blocks, reservation)
		for port := first + 1; port < first+portsPerBlock; port++ {
			ports.unused = append(ports.unused, port)
		}
		return nil
	}
	return fmt.Errorf("no free port between %d and %d: %w", lowestPort, highestPort, last)
}

func loopback(port int) string { return net.JoinHostPort("127.0.0.1", strconv.Itoa(port)) }

func checkFree(addr string) error {
	// A child that is forked during the probe would keep the port busy until it calls exec. On macOS, package net
	// takes this lock itself, so holding it here could deadlock.
	if runtime.GOOS == "linux" {
		syscall.ForkLock.RLock()
		defer syscall.ForkLock.RUnlock()
	}
	tcp, err := net.Listen("tcp", addr)
	if err != nil {
		return err
	}
	defer func() { _ = tcp.Close() }() // the listener was only a probe
	udp, err := net.ListenPacket("udp", addr)
	if err != nil {
		return err
	}
	return udp.Close()
}
