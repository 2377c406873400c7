package plugintest

import (
	"context"

	"github.com/chord-plugin/chord-plugin/internal/base/sleep"
)

// Add starts a further member, with a new name, a new address and an empty data directory, and returns its number. Its
// seeds are the members that have not been retired. Like plugin.Open, Add does not wait until the member is ready.
func (r *Ring) Add() int {
	r.t.Helper()
	if len(r.current()) >= maxMembers {
		r.t.Fatalf("plugintest: a ring has at most %d members; retire some", maxMembers)
	}
	i, err := r.addMember()
	if err != nil {
		r.t.Fatalf("plugintest: add a member: %v", err)
	}
	r.inject("add", i, func(m *member, ctx context.Context) error { return r.open(ctx, m) })
	return i
}

// AwaitReady waits until Ready succeeds at the client of member i, as an orchestrator does before it stops the next copy.
// After two minutes, it fails the test with the member's reason.
func (r *Ring) AwaitReady(i int) {
	r.t.Helper()
	r.inject("await", i, func(m *member, ctx context.Context) error {
		for {
			err := m.client.Ready(ctx)
			if err == nil || m.client.Err() != nil || sleep.For(ctx, pollInterval) != nil {
				return err
			}
		}
	})
}

// Retire stops member i for good, as a host does when it shuts down, and returns the error of its client's Close. The
// member hands its keys over if the ring can do without it. Call Kill first for a copy that gets no time to stop.
//
// The other members keep their numbers.
func (r *Ring) Retire(i int) error {
	r.t.Helper()
	m := r.member(i)
	if m.frozen.Load() != nil {
		r.t.Fatalf("plugintest: %s is frozen and cannot stop; thaw or kill it first", m.name)
	}
	r.log.Info("plugintest: retire " + m.name)
	m.retired.Store(true)
	return m.client.Close()
}
