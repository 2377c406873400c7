package repair

import (
	"context"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/antientropy"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// The methods in this file let tests and benchmarks of whole nodes control anti-entropy.

// Reschedule sets when the next routine comparison with each member is due. A member that has returned is
// still compared at once.
func (r *Repairer) Reschedule(due time.Time) {
	r.mu.Lock()
	for _, p := range r.pairs {
		if !p.behind {
			p.due = due
		}
	}
	r.mu.Unlock()
	r.wake()
}

// Suspend stops this member from starting comparisons until the ring changes. It reports whether no
// comparison is running.
func (r *Repairer) Suspend() (idle bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, p := range r.pairs {
		p.initiator = false
	}
	return r.active == nil
}

// NewComparison returns a comparison with another member, outside the schedule.
func (r *Repairer) NewComparison(ctx context.Context, with ring.ID) *antientropy.Comparison {
	st := r.core.State()
	m, _ := st.Placement.Configuration().Member(with)
	return &antientropy.Comparison{Pair: compareEnv{ctx, r, st, m, r.limit}}
}
