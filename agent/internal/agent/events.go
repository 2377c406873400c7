package agent

import (
	"context"

	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
)

// watchMembers reports membership events until ctx is canceled. It reads the members after every change, so
// that it also catches a member that returns immediately.
func watchMembers(ctx context.Context, changed <-chan struct{}, members func(ctx context.Context) ([]ringadmin.Member, error), report func(what string)) {
	var known map[string]string
	for {
		if all, err := members(ctx); err == nil {
			known = diffMembers(known, all, report)
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

// diffMembers reports the changes since known, unless known is nil, and returns the current states by name.
func diffMembers(known map[string]string, all []ringadmin.Member, report func(what string)) map[string]string {
	now := map[string]string{}
	for _, m := range all {
		if m.Role != "member" || now[m.Name] == "alive" {
			continue
		}
		if now[m.Name] = m.State; m.State == "suspect" { // the suspicion may be false
			now[m.Name] = "alive"
		}
	}
	if known == nil {
		return now
	}
	for name, state := range now {
		before, old := known[name]
		switch {
		case state == before:
		case state == "dead":
			report(name + " failed")
		case state == "left":
			report(name + " left")
		case state == "alive" && old:
			report(name + " rejoined")
		case state == "alive":
			report(name + " joined")
		}
	}
	return now
}
