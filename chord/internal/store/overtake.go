package store

import (
	"slices"

	"github.com/chord-plugin/chord-plugin/internal/base/bulk"
)

// A large value has a batch of its own, and a renewal must not wait for several of them. Shards do not depend on each
// other's writes before those are durable, so a small write may overtake the large ones of other shards. A vote does
// span shards, and a request without writes stands for all earlier ones, so nothing overtakes either.

// overtake moves the small requests that may overtake to the front of the queue, and returns their number. It leaves
// every other batch in the order of arrival, so that large writes do not starve. The caller must hold q.mu.
func (q *commitQueue) overtake(limit int) int {
	mayOvertake := !q.overtaken && q.bytes > limit
	q.overtaken = false
	if !mayOvertake {
		return 0
	}
	var small, rest []request
	behind := map[int]bool{} // the shards that have a request in rest
	for _, r := range q.requests {
		if len(r.writes) == 0 || r.withNext {
			break
		}
		if behind[r.shard] || r.bytes >= bulk.Size {
			behind[r.shard], rest = true, append(rest, r)
		} else {
			small = append(small, r)
		}
	}
	if len(small) == 0 || len(rest) == 0 {
		return 0
	}
	copy(q.requests, slices.Concat(small, rest))
	q.overtaken = true
	return len(small)
}
