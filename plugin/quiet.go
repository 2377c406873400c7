package plugin

import (
	"context"

	"github.com/hashicorp/go-hclog"
)

// quietAfterKill is go-plugin's logger. Once the host has killed the process, go-plugin's complaints about that would only
// hide the reason, which the host reports itself. The plugin's own entries go through Named, and are not affected.
type quietAfterKill struct {
	hclog.Logger
	// alive ends with the kill.
	alive context.Context
}

func (l quietAfterKill) Warn(msg string, args ...any)  { l.Log(l.demote(hclog.Warn), msg, args...) }
func (l quietAfterKill) Error(msg string, args ...any) { l.Log(l.demote(hclog.Error), msg, args...) }

func (l quietAfterKill) demote(level hclog.Level) hclog.Level {
	if l.alive.Err() != nil {
		return hclog.Debug
	}
	return level
}
