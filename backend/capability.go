package backend

import "strings"

// Capability is a set of optional features that a backend may support in addition to Backend.
type Capability uint32

// The capabilities. Their values are sent over gRPC, so the list is append-only.
const (
	// CanTransact means that the backend implements Transactional.
	CanTransact Capability = 1 << 0
	// CanWatch means that the backend implements Watcher.
	CanWatch Capability = 1 << 1
	// CanKeepSessions means that the backend implements Sessions.
	CanKeepSessions Capability = 1 << 2
	// CanLock means that the backend implements Locker.
	CanLock Capability = 1 << 3
	// CanFence means that the backend implements Fencer and checks the Fence of every write.
	CanFence Capability = 1 << 4
	// CanExpire means that the backend honors PutOptions.ExpiresAfter.
	CanExpire Capability = 1 << 5
	// CanReportChanges means that the backend implements ChangeFeed.
	CanReportChanges Capability = 1 << 6

	// AllCapabilities is the set of the first six capabilities. It does not grow, so a backend that is
	// required to have them all keeps meeting that requirement.
	AllCapabilities = CanTransact | CanWatch | CanKeepSessions | CanLock | CanFence | CanExpire
	// KnownCapabilities is the set of all capabilities that this version defines.
	KnownCapabilities = AllCapabilities | CanReportChanges
)

var capabilityNames = []string{"transactions", "watches", "sessions", "locks", "fences", "expiry", "change feed"}

// Has reports whether c includes every capability in want.
func (c Capability) Has(want Capability) bool { return c&want == want }

// String returns the names of the capabilities, separated by commas.
func (c Capability) String() string {
	var names []string
	for i, name := range capabilityNames {
		if c.Has(1 << i) {
			names = append(names, name)
		}
	}
	if len(names) == 0 {
		return "none"
	}
	return strings.Join(names, ", ")
}

// A Describer reports its own capabilities. A type must implement it if it has methods that the underlying
// store may not support, as a client does. A backend that can expire keys must implement it too, because no
// method reveals that capability.
type Describer interface {
	Capabilities() Capability
}

// CapabilitiesOf returns the capabilities of b, based on the interfaces that it implements. If b is a
// Describer, the result is limited to the capabilities that b reports.
func CapabilitiesOf(b Backend) Capability {
	var c Capability
	add := func(ok bool, one Capability) {
		if ok {
			c |= one
		}
	}
	_, ok := b.(Transactional)
	add(ok, CanTransact)
	_, ok = b.(Watcher)
	add(ok, CanWatch)
	_, ok = b.(Sessions)
	add(ok, CanKeepSessions)
	_, ok = b.(Locker)
	add(ok, CanLock)
	_, ok = b.(Fencer)
	add(ok, CanFence)
	_, ok = b.(ChangeFeed)
	add(ok, CanReportChanges)
	if d, ok := b.(Describer); ok {
		c = (c | CanExpire) & d.Capabilities()
	}
	return c
}
