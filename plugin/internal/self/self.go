// Package self tells package plugin whether the host's own executable can serve as the plugin.
package self

import "sync/atomic"

// Serves is set by builtin.Main. A second process of the executable makes the same call, and becomes the plugin there.
var Serves atomic.Bool
