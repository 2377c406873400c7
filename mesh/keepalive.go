package mesh

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/internal/base/tick"
)

const (
	// fullRoundEvery is the interval, in rounds, at which all peers are pinged.
	fullRoundEvery = 5
	// busyPings is the number of peers pinged in the other rounds, unless the node is idle or more peers
	// owe a response. It is fixed so that the cost does not grow with the mesh.
	busyPings = 4
	// rttSamples is the number of recent pings that MinRTT considers.
	rttSamples = 5
)

// keepAlive runs once per KeepAlive interval. It pings peers, closes connections that are silent,
// stalled or no longer trusted, and emits the metrics.
func (m *Mesh) keepAlive() {
	defer m.wg.Done()
	for round := 1; ; round++ {
		select {
		case <-m.ctx.Done():
			return
		case <-tick.Next(m.cfg.KeepAlive):
		}
		idle := m.cfg.Resting != nil && m.cfg.Resting()
		keepAliveRound(slices.Collect(maps.Values(m.table.Load().direct)), m.now(), round, idle)
		m.emitMetrics()
	}
}

// keepAliveRound runs one round.
func keepAliveRound(conns []*Conn, now time.Duration, round int, idle bool) {
	owing := map[*Conn]bool{}
	for _, c := range conns {
		if c.unanswered(now) {
			owing[c] = true
		}
	}
	turn := func(c *Conn) time.Duration {
		switch {
		case c.peer.Load().Role != RoleMember:
			return now // clients go last: only the round-trip times to members matter
		case owing[c]:
			return -1
		}
		return c.pingedAt
	}
	slices.SortFunc(conns, func(a, b *Conn) int { return cmp.Compare(turn(a), turn(b)) })
	for i, c := range conns {
		c.keepAlive(now, round%fullRoundEvery == 0 || !idle && (i < busyPings || owing[c]))
	}
}

// unanswered reports whether the peer has been silent for a keepalive interval, although a frame was sent
// to it after its last one arrived.
func (c *Conn) unanswered(now time.Duration) bool {
	return c.sent.Load() && c.silence(now) >= c.m.cfg.KeepAlive
}

// keepAlive pings the peer if a ping is due or the last one is unanswered. It closes the connection on a
// timeout, or if the peer is no longer trusted.
func (c *Conn) keepAlive(now time.Duration, due bool) {
	if trusts := c.m.cfg.Trusts; trusts != nil && c.chains != nil {
		if err := trusts(c.chains); err != nil {
			c.close(err)
			return
		}
	}
	timeout, silent := c.m.cfg.KeepAliveTimeout, c.silence(now)
	pingPending := silent > now-c.pingedAt // a ping is unanswered
	if pingPending && min(silent, now-c.pingedAt+c.m.cfg.KeepAlive) >= timeout {
		c.close(fmt.Errorf("keepalive timeout: nothing received for %s", silent.Round(time.Millisecond)))
		return
	}
	if began := time.Duration(c.writing.Load()); began != 0 && now-began >= timeout {
		c.close(fmt.Errorf("write timeout: the peer has read nothing for %s", (now - began).Round(time.Millisecond)))
		return
	}
	if !pingPending {
		if !due {
			return
		}
		c.pingedAt = now
	}
	c.ping(now)
}

func (c *Conn) ping(now time.Duration) {
	// If the queue is full, data is already on its way and no ping is needed.
	_ = c.enqueue(&outgoing{kind: kindPing, request: uint64(now)})
}

// silence returns the time since data last arrived.
func (c *Conn) silence(now time.Duration) time.Duration {
	return now - time.Duration(c.lastRead.Load())
}

// pong records the response to the ping that was sent at the given time.
func (c *Conn) pong(sent time.Duration) {
	sample := c.m.now() - sent
	if sent <= 0 || sample <= 0 {
		return // not a ping from this node
	}
	c.lastRTT.Store(int64(sample))
	c.samples = slices.Insert(c.samples[:min(len(c.samples), rttSamples-1)], 0, sample)
	c.minRTT.Store(int64(slices.Min(c.samples)))
	rtt := time.Duration(c.rtt.Load())
	if rtt == 0 {
		rtt = sample
	} else {
		rtt += (sample - rtt) / 8 // as TCP does (Jacobson 1988)
	}
	c.rtt.Store(int64(rtt))
}
