// Package testhook lets package plugintest control the processes of a plugin.Client in ways that hosts cannot.
package testhook

import (
	"context"
	"time"
)

// Hooks replace parts of a client's behavior. A nil field changes nothing.
type Hooks struct {
	// Started receives the ID of each process, before that process contacts any other node.
	Started func(pid int)
	// Pause replaces the backoff before a restart.
	Pause func(ctx context.Context, backoff time.Duration) error
	// ProbeInterval replaces the interval of the watchdog, which kills a process that has not answered for ten of them.
	ProbeInterval time.Duration
}

// Open is plugin.Open with hooks: config is a plugin.Config, and client a *plugin.Client. Package plugin sets it. It
// imports this package, so its types cannot be named here.
var Open func(ctx context.Context, config any, hooks Hooks) (client any, err error)
