package backend

import (
	"context"
	"maps"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/chord-plugin/chord-plugin/internal/base/shared"
)

const (
	// keysPerCaller is how many keys a queue lists for each of its callers, and maxWindow the most that it lists for all.
	keysPerCaller = 16
	maxWindow     = 1000
	// listingLife is how long a listing is used. It bounds how long a new key stays unseen that sorts before the others.
	listingLife = 2 * time.Second
	// minWins is how many keys a listing must yield before rivals deplete it. Otherwise the queue spreads over more keys.
	minWins = 16
)

var queues = shared.Table[target, *queue]{New: func() *queue {
	return &queue{listing: make(chan struct{}, 1), claimed: map[string]int{}}
}}

// A queue deals the keys under a prefix to the calls of PopUnder in one process. They share a listing, and each gets
// another key. Other processes show only as lost races, and the queue evades them by taking the first keys in a random
// order.
type queue struct {
	// listing is full while a caller lists the keys.
	listing chan struct{}

	mu      sync.Mutex
	callers int
	// claimed counts the callers that are trying each key.
	claimed map[string]int
	// keys is what remains of the last listing, which had listed keys and ended at listedAt.
	keys     []string
	listed   int
	listedAt time.Time
	// listings counts the listings that have begun, and lastEmpty is the number of the last one without any key.
	listings, lastEmpty uint64
	// wins and losses count the races since the last listing.
	wins, losses int
	// spread is the number of keys to shuffle, or 0 if there is no sign of other processes.
	spread int
}

func (q *queue) enter(store Backend, prefix string) *popper {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.callers++
	return &popper{store: store, prefix: prefix, queue: q, listingsBefore: q.listings, held: map[string]bool{}}
}

func (q *queue) exit() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.callers--
}

// relevantFor returns how long the queue should wait for the next caller. Without rivals, each call starts afresh.
func (q *queue) relevantFor() time.Duration {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.spread == 0 {
		return 0
	}
	return listingLife
}

// claim returns a key for p to try, which p must release. It returns "" if a listing during p's call has shown no key that
// p has not found held.
func (q *queue) claim(ctx context.Context, p *popper) (string, error) {
	if key, ok := q.claimListed(p); ok {
		return key, nil
	}
	select {
	case q.listing <- struct{}{}:
		defer func() { <-q.listing }()
	case <-ctx.Done():
		return "", errOutwaited(ctx, p.prefix)
	}
	if key, ok := q.claimListed(p); ok {
		return key, nil
	}
	want, busy := q.beginListing()
	keys, err := p.listFree(ctx, want, busy)
	if err != nil {
		return "", err
	}
	return q.endListing(p, keys), nil
}

// claimListed is like claim, but reports false if that needs a new listing.
func (q *queue) claimListed(p *popper) (key string, ok bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if time.Since(q.listedAt) > listingLife {
		q.keys = nil
	}
	key = q.takeNext(p)
	return key, key != "" || q.lastEmpty > p.listingsBefore
}

// takeNext claims the next key that p has not found held, if there is one. The caller holds q.mu.
func (q *queue) takeNext(p *popper) string {
	for len(q.keys) > 0 {
		key := q.keys[0]
		q.keys = q.keys[1:]
		if !p.held[key] {
			q.claimed[key]++
			return key
		}
	}
	return ""
}

// release ends a claim.
func (q *queue) release(key string, won, lost bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.claimed[key]--
	if q.claimed[key] == 0 {
		delete(q.claimed, key)
	}
	switch {
	case won:
		q.wins++
	case lost:
		q.losses++
		if q.isDepleted() {
			q.keys = nil
		}
	}
}

// isDepleted reports whether rivals have taken so much of the listing that a new one pays. A lost race mostly costs one
// read, which is far less than a listing. The caller holds q.mu.
func (q *queue) isDepleted() bool {
	if q.spread == 0 {
		return q.losses > 0
	}
	return q.losses > 2+q.wins/2
}

// beginListing adapts the spread to the races since the last listing. It returns how many keys to list, and those that
// are being tried.
func (q *queue) beginListing() (want int, busy map[string]int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	switch {
	case q.isDepleted() && q.wins < minWins:
		q.spread = min(4*max(q.listed, keysPerCaller), maxWindow)
	case q.losses > 0:
		q.spread = max(q.spread, keysPerCaller)
	case q.spread > keysPerCaller:
		q.spread /= 2
	default:
		q.spread = 0
	}
	q.wins, q.losses = 0, 0
	q.listings++
	return min(max(q.spread, keysPerCaller*q.callers), maxWindow), maps.Clone(q.claimed)
}

// endListing adopts the keys that p has listed, and claims the first.
func (q *queue) endListing(p *popper, keys []string) string {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(keys) == 0 && len(p.held) == 0 {
		q.lastEmpty = q.listings
	}
	if q.spread > 0 && len(keys) > 1 {
		rest := keys[1:] // The oldest key stays first, so that chance cannot pass it over for long.
		rand.Shuffle(len(rest), func(i, j int) { rest[i], rest[j] = rest[j], rest[i] })
	}
	q.keys, q.listed, q.listedAt = keys, len(keys), time.Now()
	return q.takeNext(p)
}

// listFree returns the first keys that are neither held nor busy. If there are none, it returns the busy ones, because
// their callers may fail.
func (p *popper) listFree(ctx context.Context, want int, busy map[string]int) (free []string, err error) {
	want = max(want, len(p.held)) // Many locks thus take few listings.
	var contested []string
	// Only entries show their holders. Once the call has met a lock, one listing is cheaper than a read of each key.
	q := ListQuery{Prefix: p.prefix, Limit: want + len(p.held) + len(busy), Values: len(p.held) > 0}
	walk(ctx, p.store, q, func(item *ListItem, listErr error) bool {
		switch {
		case listErr != nil:
			err = listErr
		case p.held[item.Name]:
		case item.Entry != nil && item.Entry.Session != "":
			p.held[item.Name] = true
		case busy[item.Name] > 0:
			contested = append(contested, item.Name)
		default:
			free = append(free, item.Name)
		}
		return len(free) < want
	})
	if len(free) == 0 {
		return contested, err
	}
	return free, err
}
