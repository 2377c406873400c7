package gossip

import (
	"slices"
	"sync"
	"time"
)

// A profile's timeouts suit nodes that are close together. Each node therefore measures its round-trip time
// to the others, and waits longer for those that are far away:
//
//   - Its own pings time out one round trip later (ping.go).
//   - memberlist's timeouts cannot change while it runs. But a probe fails only once its fallback over TCP
//     has failed too, and the transport gives that fallback enough time for the distance.

const (
	// maxRoundTrip caps a measurement. It exceeds any distance on earth.
	maxRoundTrip = 500 * time.Millisecond
	// rttSamples is the number of recent samples whose minimum estimates a round-trip time. Load can only
	// delay a response, so the minimum reflects the distance.
	rttSamples = 3
	// maxMeasured bounds the number of addresses with an estimate.
	maxMeasured = MaxNodes + MaxGone
)

// distances holds the round-trip times to gossip addresses. The zero value is ready to use.
type distances struct {
	mu      sync.Mutex
	samples map[string][]time.Duration // newest first
}

// record adds a sample for an address.
func (d *distances) record(addr string, rtt time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.samples == nil {
		d.samples = map[string][]time.Duration{}
	}
	old, known := d.samples[addr]
	if !known && len(d.samples) >= maxMeasured {
		for other := range d.samples {
			delete(d.samples, other) // a node that is still alive is soon measured again
			break
		}
	}
	d.samples[addr] = slices.Insert(old[:min(len(old), rttSamples-1)], 0, min(max(rtt, 0), maxRoundTrip))
}

// roundTrip returns the round-trip time to an address. For one that has never responded, it returns the
// median of the others.
func (d *distances) roundTrip(addr string) time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	if samples := d.samples[addr]; samples != nil {
		return slices.Min(samples)
	}
	var all []time.Duration
	for _, samples := range d.samples {
		all = append(all, slices.Min(samples))
	}
	if len(all) == 0 {
		return 0
	}
	slices.Sort(all)
	return all[(len(all)-1)/2]
}

// minStreamTimeout returns the least time that a dial to an address, or an exchange with it, must be given.
// Each takes one round trip. An address that has never responded may be at any distance.
func (d *distances) minStreamTimeout(addr string) time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	if samples := d.samples[addr]; samples != nil {
		return 2 * slices.Min(samples)
	}
	return 2 * maxRoundTrip
}

// anyBeyond reports whether the round-trip time to any address exceeds limit.
func (d *distances) anyBeyond(limit time.Duration) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, samples := range d.samples {
		if slices.Min(samples) > limit {
			return true
		}
	}
	return false
}
