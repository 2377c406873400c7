// Package ports finds loopback addresses for processes that a test starts, and may restart.
package ports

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

// A pool reserves a block of ports by listening on the block's first port. Otherwise the tests of another package
// could choose the port of a member that has yet to start.
const (
	portsPerBlock = 50
	portBlocks    = (highestPort - lowestPort) / portsPerBlock
)

// A Pool hands out addresses. The zero value is ready to use, also concurrently.
type Pool struct {
	mu sync.Mutex
	// blocks keeps the reservations open.
	blocks []net.Listener
	// unused holds the reserved ports that FreeAddr has not tried yet.
	unused []int
}

// FreeAddr returns a loopback address that is free for both TCP and UDP. Until this pool is closed, no pool returns
// that address again, here or in another process.
func (p *Pool) FreeAddr() (string, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for {
		if len(p.unused) == 0 {
			if err := p.reserveBlock(); err != nil {
				return "", err
			}
		}
		addr := loopback(p.unused[0])
		p.unused = p.unused[1:]
		if checkFree(addr) == nil {
			return addr, nil
		}
	}
}

// Close gives up the reservations.
func (p *Pool) Close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, reservation := range p.blocks {
		_ = reservation.Close() // it has never accepted a connection
	}
	p.blocks, p.unused = nil, nil
}

// reserveBlock adds a block to the pool. The caller holds mu.
func (p *Pool) reserveBlock() error {
	var last error
	// A random block is unlikely to be one that the members of an earlier test still send to.
	for _, block := range rand.Perm(portBlocks) {
		first := lowestPort + block*portsPerBlock
		reservation, err := net.Listen("tcp", loopback(first))
		if err != nil {
			last = err
			continue
		}
		p.blocks = append(p.blocks, reservation)
		for port := first + 1; port < first+portsPerBlock; port++ {
			p.unused = append(p.unused, port)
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
