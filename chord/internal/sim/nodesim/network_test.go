//go:build nodesim

package nodesim

import (
	"hash/crc32"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/internal/testutil/simnet"
)

const anyPort, gossipPort, meshPort, httpPort = 0, 1, 2, 3

// network decides the fate of each packet.
type network struct {
	net *simnet.Network
	// far is the delay between zones, and between machines without a zone.
	far time.Duration
	// exact turns jitter off, and spikes adds rare long delays and losses.
	exact, spikes bool
	cuts          []*cut
	packets       int
	checksum      uint32
}

// cut blocks the packets from some machines to others.
type cut struct {
	from, to []*machine
	port     int
}

func (w *world) route(p simnet.Packet) (time.Duration, bool) {
	w.packets++
	w.checksum = crc32.Update(w.checksum^uint32(w.now()), crc32.IEEETable, p.Data)
	from, to := w.named(p.From), w.named(p.To)
	if from == to {
		return time.Microsecond, true
	}
	for _, c := range w.cuts {
		if (c.port == anyPort || c.port == p.Port) && slices.Contains(c.from, from) && slices.Contains(c.to, to) {
			return 0, false
		}
	}
	sending, sent := from.link.carry(outgoing, w.now(), len(p.Data))
	receiving, received := to.link.carry(incoming, w.now(), len(p.Data))
	if !sent || !received {
		return 0, false
	}
	delay := w.far
	if from.zone != "" && from.zone == to.zone {
		delay /= 100
	}
	if !w.exact {
		delay += rand.N(delay/4 + 100*time.Microsecond)
	}
	if w.spikes && oneIn(300) {
		return delay + rand.N(300*ms), oneIn(2)
	}
	return delay + sending + receiving + from.lag + to.lag, true
}

// block drops the packets in one direction until heal is called.
func (w *world) block(from, to []*machine, port int) (heal func()) {
	c := &cut{from, to, port}
	w.cuts = append(w.cuts, c)
	w.logf("cut from %v to %v, port %d", from, to, port)
	return func() { w.cuts = slices.DeleteFunc(w.cuts, func(o *cut) bool { return o == c }) }
}

// partition drops the packets in both directions until heal is called.
func (w *world) partition(a, b []*machine, port int) (heal func()) {
	there, back := w.block(a, b, port), w.block(b, a, port)
	return func() { there(); back() }
}

func (w *world) isolate(port int, some ...*machine) (heal func()) {
	return w.partition(some, w.others(some...), port)
}
