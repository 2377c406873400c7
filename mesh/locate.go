package mesh

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// headStart is how long the dial of one address runs before the next address is dialed too. It is all that a silent
// name server, or a stale record of a silent address, adds to a dial.
const headStart = 250 * time.Millisecond

// LocateWith makes the mesh independent of DNS. If a peer advertises a host name that does not lead to it, the mesh
// dials the advertised port at the IP addresses that locate returns. TLS still verifies the name. locate must not
// block. Call LocateWith before Start.
func (m *Mesh) LocateWith(locate func(ring.ID) []netip.Addr) { m.locate = locate }

// addresses returns the addresses at which to dial p, best first. The advertised one leads, because it may select
// another network than gossip's. misled is left out if there are others, so that it cannot win every race.
func (m *Mesh) addresses(p Peer, misled string) []string {
	addrs := []string{p.Addr}
	host, port, err := net.SplitHostPort(p.Addr)
	if err != nil || m.locate == nil {
		return addrs
	}
	if _, err := netip.ParseAddr(host); err == nil {
		return addrs
	}
	for _, ip := range m.locate(p.ID) {
		addrs = append(addrs, net.JoinHostPort(ip.String(), port))
	}
	if i := slices.Index(addrs, misled); i >= 0 && len(addrs) > 1 {
		return slices.Concat(addrs[i+1:], addrs[:i])
	}
	return addrs
}

// dialResult is the outcome of dialing one address.
type dialResult struct {
	addr string
	conn net.Conn
	err  error
}

// dialFirst returns a connection to the first of addrs that accepts one, and that address. Each dial starts when an
// earlier one has failed, or has had its headStart.
func (m *Mesh) dialFirst(ctx context.Context, addrs []string) (net.Conn, string, error) {
	ctx, cancel := context.WithCancel(ctx)
	results := make(chan dialResult)
	running := 0
	defer func() {
		cancel()
		for range running {
			if late := <-results; late.err == nil {
				late.conn.Close()
			}
		}
	}()
	var failed error
	for len(addrs) > 0 || running > 0 {
		if len(addrs) > 0 {
			go m.dialOne(ctx, addrs[0], results)
			addrs = addrs[1:]
			running++
		}
		var nextDue <-chan time.Time
		if len(addrs) > 0 {
			nextDue = time.After(headStart)
		}
		select {
		case <-nextDue:
		case r := <-results:
			running--
			if r.err == nil {
				return r.conn, r.addr, nil
			}
			if failed != nil {
				r.err = fmt.Errorf("%w; %w", failed, r.err) // on one line, for the log and for Awaiting
			}
			failed = r.err
		}
	}
	return nil, "", failed
}

func (m *Mesh) dialOne(ctx context.Context, addr string, results chan<- dialResult) {
	ctx, cancel := context.WithTimeout(ctx, m.cfg.DialTimeout)
	defer cancel()
	conn, err := m.cfg.Dialer(ctx, addr)
	results <- dialResult{addr, conn, err}
}
