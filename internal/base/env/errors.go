package env

import "errors"

// ErrUnadvertised is the cause of a failure to start the mesh or gossip with an address that no other node can dial.
var ErrUnadvertised = errors.New("set the advertise address")
