package ringsim

import (
	"fmt"
	"math"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
)

// This file checks the caches that follow the change feed against everything that any caller has seen.

// observation is the state of a key that a read returned, or that an acknowledged write left.
type observation struct {
	live bool
	// stamp is the timestamp of the key's last change. It may be 0 if the key does not exist.
	stamp      uint64
	call, ends time.Duration
}

func observationOf(v *register.Value, call, ends time.Duration) observation {
	return observation{v.Live, v.Stamp(), call, ends}
}

func (o observation) String() string {
	state := "absent"
	if o.live {
		state = "present"
	}
	return fmt.Sprintf("%s at stamp %d (%v..%v)", state, o.stamp, o.call, o.ends)
}

// same reports whether two observations may be of one state. Deletions cannot be told apart, because their
// tombstones are collected.
func (o observation) same(other observation) bool {
	return o.live == other.live && (!o.live || o.stamp == other.stamp)
}

// cacheEntry is a key in a reader's cache.
type cacheEntry struct {
	observation
	reader int
	key    string
	// confirmed is the start of the last complete call after which the entry was still cached.
	confirmed time.Duration
}

// cacheJudge collects observations and cache entries.
type cacheJudge struct {
	seen    map[string][]observation
	entries []*cacheEntry
	// ordered is the time until which a key's stamps only increase. A forced ring change may lose writes.
	ordered time.Duration
}

func newCacheJudge() *cacheJudge {
	return &cacheJudge{seen: map[string][]observation{}, ordered: math.MaxInt64}
}

func (j *cacheJudge) observe(key string, o observation) { j.seen[key] = append(j.seen[key], o) }

// observeOperation records what a client's operation says about its key.
func (j *cacheJudge) observeOperation(in input, out output, call, ends time.Duration) {
	switch {
	case in.kind == opGet && in.cutTime == 0:
		j.observe(in.key, observation{out.data != 0, out.index, call, ends})
	case out.ok && in.data != 0:
		j.observe(in.key, observation{true, out.index, call, ends})
	case out.ok:
		j.observe(in.key, observation{call: call, ends: ends})
	}
}

// checkCaches returns an error if an entry outlived a complete call that began after somebody had seen a later state
// of its key. It runs at the end, because only later observations may reveal the order of two concurrent ones.
func (s *Sim) checkCaches() error {
	if s.feed == nil {
		return nil
	}
	j := s.feed.cacheJudge
	for _, e := range j.entries {
		if e.confirmed > 0 {
			s.stats.CacheHits++
		}
		for _, o := range j.seen[e.key] {
			if o.ends < e.confirmed && j.supersedes(o, e) {
				return fmt.Errorf("reader %d missed a change of %q: it cached the key as %v, and kept it after a complete call that began at %v, but the key had been seen %v",
					e.reader, e.key, e.observation, e.confirmed, o)
			}
		}
	}
	return nil
}

// supersedes reports whether o is certainly a later state than the cached one.
func (j *cacheJudge) supersedes(o observation, e *cacheEntry) bool {
	switch {
	case o.same(e.observation):
		return false
	case o.call > e.ends:
		return true
	case e.confirmed > j.ordered:
		return false
	case o.stamp != 0 && e.stamp != 0:
		return o.stamp > e.stamp
	}
	for _, other := range j.seen[e.key] {
		if e.live && other.same(e.observation) && other.ends < o.call {
			return true // the cached value existed before the key was seen absent
		}
		if o.live && other.same(o) && other.call > e.ends && other.ends < j.ordered {
			return true // the value still existed after the cached miss
		}
	}
	return false
}
