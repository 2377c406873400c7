package plugin

import (
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/plugin/proto"
)

// The capabilities that a plugin announces by name: the admin calls, those that change or verify the
// ring, watches, and the service FenceAdmin. The others are announced as bits of backend.Capability.
const (
	capabilityAdmin      = "admin"
	capabilityReshape    = "reshape"
	capabilityWatch      = "watch"
	capabilityFenceAdmin = "fence-admin"
)

// lockable is the set of capabilities that the client needs to implement locks.
const lockable = backend.CanTransact | backend.CanWatch | backend.CanKeepSessions

// capabilitiesOf returns the capabilities of a client whose plugin announced info.
func capabilitiesOf(info *proto.InfoReply) backend.Capability {
	can := backend.Capability(info.GetContract()) & backend.KnownCapabilities &^ backend.CanLock
	if slices.Contains(info.GetCapabilities(), capabilityWatch) {
		can |= backend.CanWatch
	}
	if can.Has(lockable) {
		can |= backend.CanLock
	}
	return can
}

// Capabilities implements Client.Capabilities.
func (c *process) Capabilities() backend.Capability { return c.capabilities }

// require returns an error for key unless the plugin announced the given capabilities.
func (c *process) require(what backend.Capability, key string) error {
	if !c.capabilities.Has(what) {
		return errUnsupported(key, what&^c.capabilities)
	}
	return nil
}

// checkWriteOptions returns an error unless the plugin supports these options of a write of key. The host
// has to check, because the plugin would silently ignore fields that it does not know.
func (c *process) checkWriteOptions(key string, expires time.Duration, fence backend.Fence) error {
	if expires != 0 {
		if err := c.require(backend.CanExpire, key); err != nil {
			return err
		}
	}
	if fence != (backend.Fence{}) {
		return c.require(backend.CanFence, key)
	}
	return nil
}

// asCapable returns b as the interface T, or an error for key if b lacks the capability.
func asCapable[T any](b backend.Backend, what backend.Capability, key string) (T, error) {
	v, ok := b.(T)
	if !ok || !backend.CapabilitiesOf(b).Has(what) {
		return v, errUnsupported(key, what)
	}
	return v, nil
}

func errUnsupported(key string, what backend.Capability) *backend.Error {
	return backend.Errorf(backend.Invalid, key, "this plugin does not support %v", what)
}
