package agent

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
)

// TestDiffMembers checks that each membership change is reported once, and that clients and suspicions are
// not reported.
func TestDiffMembers(t *testing.T) {
	var events []string
	var known map[string]string
	observe := func(states ...string) []string {
		all := []ringadmin.Member{{Name: "client", Role: "client", State: states[0]}}
		for i, state := range states {
			if state != "" {
				all = append(all, ringadmin.Member{Name: string(rune('a' + i)), Role: "member", State: state})
			}
		}
		events = nil
		known = diffMembers(known, all, func(what string) { events = append(events, what) })
		return events
	}
	require.Empty(t, observe("alive", "alive", "dead"), "the initial state is not an event")
	require.Empty(t, observe("alive", "suspect", "dead"))
	require.Equal(t, []string{"b failed"}, observe("alive", "dead", "dead"))
	require.Empty(t, observe("alive", "dead", "dead"))
	require.Equal(t, []string{"b rejoined"}, observe("alive", "alive", "dead"))
	require.Equal(t, []string{"d joined"}, observe("alive", "alive", "dead", "alive"))
	require.Equal(t, []string{"d left"}, observe("alive", "alive", "dead", "left"))
}

// TestWatchMembers checks that a member that fails and returns immediately produces two events.
func TestWatchMembers(t *testing.T) {
	ctx, end := context.WithCancel(t.Context())
	changed, polled := make(chan struct{}), make(chan string)
	var events []string
	done := make(chan struct{})
	go func() {
		defer close(done)
		watchMembers(ctx, changed, func(context.Context) ([]ringadmin.Member, error) {
			return []ringadmin.Member{{Name: "a", Role: "member", State: <-polled}}, nil
		}, func(what string) { events = append(events, what) })
	}()
	polled <- "alive"
	for _, state := range []string{"dead", "alive"} {
		changed <- struct{}{}
		polled <- state
	}
	end()
	<-done
	require.Equal(t, []string{"a failed", "a rejoined"}, events)
}
