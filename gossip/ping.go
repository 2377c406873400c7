package gossip

import (
	"crypto/cipher"
	"crypto/rand"
	"maps"
	mathrand "math/rand/v2"
	"net"
	"sync"
	"time"

	"github.com/hashicorp/go-msgpack/v2/codec"
	"github.com/hashicorp/memberlist"
)

// memberlist.Ping has one fixed timeout for all nodes, and discards a late ack. This package therefore sends
// memberlist's ping message itself, and the transport reports the acks.

// pingMessage and ackMessage have the fields of memberlist's types.
type pingMessage struct {
	SeqNo      uint32
	Node       string
	SourceAddr []byte
	SourcePort uint16
	SourceNode string
}

type ackMessage struct {
	SeqNo   uint32
	Payload []byte
}

// ownSeqBit is set in the sequence numbers of this package's pings. memberlist counts its own from 1, and
// ignores acks that it does not expect.
const ownSeqBit = 1 << 31

// pendingPings matches acks with pings. The zero value is ready to use.
type pendingPings struct {
	mu    sync.Mutex
	bySeq map[uint32]pendingPing
}

type pendingPing struct {
	addr          string
	sent, expires time.Time
	acked         chan struct{}
}

// add registers a ping to addr. It is kept for maxRoundTrip beyond its timeout, because a late ack is how a
// node learns that the timeout was too short.
func (p *pendingPings) add(addr string, timeout time.Duration) (seq uint32, acked <-chan struct{}) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.bySeq == nil {
		p.bySeq = map[uint32]pendingPing{}
	}
	now := time.Now()
	maps.DeleteFunc(p.bySeq, func(_ uint32, ping pendingPing) bool { return now.After(ping.expires) })
	seq = mathrand.Uint32() | ownSeqBit // random, so that an ack for a previous incarnation does not match
	p.bySeq[seq] = pendingPing{addr, now, now.Add(timeout + maxRoundTrip), make(chan struct{})}
	return seq, p.bySeq[seq].acked
}

// take removes and returns the ping that an encoded ack answers.
func (p *pendingPings) take(body []byte) (pendingPing, bool) {
	var ack ackMessage
	if codec.NewDecoderBytes(body, pingHandle).Decode(&ack) != nil {
		return pendingPing{}, false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	ping, ok := p.bySeq[ack.SeqNo]
	delete(p.bySeq, ack.SeqNo)
	return ping, ok
}

// pingHandle has the settings that memberlist uses.
var pingHandle = &codec.MsgpackHandle{}

// onAck is called with each ack that arrives.
func (w *transport) onAck(body []byte) {
	if ping, ok := w.pings.take(body); ok {
		w.distances.record(ping.addr, time.Since(ping.sent))
		close(ping.acked)
	}
}

// encodePing returns the packet for a ping, encrypted with the first key if there is one.
func encodePing(m *pingMessage, keys []cipher.AEAD) ([]byte, error) {
	var body []byte
	if err := codec.NewEncoderBytes(&body, pingHandle).Encode(m); err != nil {
		return nil, err
	}
	plain := append([]byte{pingKind}, body...)
	if len(keys) == 0 {
		return plain, nil
	}
	nonce := make([]byte, keys[0].NonceSize())
	_, _ = rand.Read(nonce) // it never fails
	return keys[0].Seal(append([]byte{encryptionVersion}, nonce...), nonce, plain, nil), nil
}

// ping reports whether a node responds within the profile's probe timeout plus one round trip.
func (g *Gossip) ping(n *Node) bool { return g.pingAddr(n.GossipAddr, n.listName()) }

// pingAddr pings the node with a memberlist name at an address. Any node responds to the empty name.
func (g *Gossip) pingAddr(gossipAddr, listName string) bool {
	if g.ctx.Err() != nil {
		return false
	}
	udp, err := udpAddr(gossipAddr)
	if err != nil {
		return false
	}
	addr := udp.String()
	timeout := g.profile.list.ProbeTimeout + g.transport.distances.roundTrip(addr)
	seq, acked := g.transport.pings.add(addr, timeout)
	g.mu.Lock()
	source, sourceName := g.advertise, g.listName
	g.mu.Unlock()
	packet, err := encodePing(&pingMessage{
		SeqNo: seq, Node: listName, SourceAddr: shortIP(source.ip), SourcePort: uint16(source.port), SourceNode: sourceName,
	}, g.transport.keys)
	if err != nil {
		return false
	}
	if _, err := g.sender.WriteToAddress(packet, memberlist.Address{Addr: addr, Name: listName}); err != nil {
		return false
	}
	t := time.NewTimer(timeout)
	defer t.Stop()
	select {
	case <-acked:
		return true
	case <-t.C:
	case <-g.ctx.Done():
	}
	return false
}

// shortIP returns an IPv4 address in its four-byte form, and any other address unchanged.
func shortIP(ip net.IP) net.IP {
	if v4 := ip.To4(); v4 != nil {
		return v4
	}
	return ip
}
