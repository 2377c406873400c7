package reconfig

import (
	"sync"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// DownTracker tracks how long members have been down, as observed by this member. Unusually long gaps between
// observations do not count, because this member's own process may have been paused.
type DownTracker struct {
	mu           sync.Mutex
	since        map[ring.ID]time.Time
	last         time.Time // time of the last observation
	waitingSince time.Time // when the member last began to wait for the next observation
}

// BeginWait records that the member is now waiting for its next observation.
func (a *DownTracker) BeginWait(now time.Time) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.waitingSince = now
}

// Observe records which members are alive. If the member has waited longer than maxGap for this observation,
// that wait does not count as downtime.
func (a *DownTracker) Observe(now time.Time, conf *ring.Configuration, alive map[ring.ID]bool, maxGap time.Duration) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.since == nil {
		a.since = map[ring.ID]time.Time{}
	}
	if gap := now.Sub(a.waitingSince); !a.waitingSince.IsZero() && gap > maxGap {
		for id := range a.since {
			a.since[id] = a.since[id].Add(gap)
		}
	}
	a.last = now
	members := map[ring.ID]bool{}
	for _, m := range conf.All() {
		members[m.ID] = true
		if alive[m.ID] {
			delete(a.since, m.ID)
		} else if _, ok := a.since[m.ID]; !ok {
			a.since[m.ID] = now
		}
	}
	for id := range a.since {
		if !members[id] {
			delete(a.since, id)
		}
	}
}

// Downtime returns how long a member had been down at the last observation, or 0 if it was alive.
func (a *DownTracker) Downtime(id ring.ID) time.Duration {
	a.mu.Lock()
	defer a.mu.Unlock()
	since, ok := a.since[id]
	if !ok {
		return 0
	}
	return max(a.last.Sub(since), 1)
}

// up reports whether a member was alive at the last observation.
func (a *DownTracker) up(m ring.Member) bool { return a.Downtime(m.ID) == 0 }

// markAlive records that a member is alive, regardless of what gossip reports.
func (a *DownTracker) markAlive(id ring.ID) {
	a.mu.Lock()
	defer a.mu.Unlock()
	delete(a.since, id)
}

// Members returns the members of a side that are down.
func (a *DownTracker) Members(s *ring.Side) []ring.Member {
	var gone []ring.Member
	for _, m := range s.Members {
		if a.Downtime(m.ID) > 0 {
			gone = append(gone, m)
		}
	}
	return gone
}
