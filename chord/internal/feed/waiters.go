package feed

import (
	"slices"
	"sort"
	"time"

	protocol "github.com/chord-plugin/chord-plugin/chord/internal/protocol/feed"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// A tail keeps up to maxRecent entries, and up to maxRecentBytes of their keys. They bridge the time between a
// call's last read of the log and the start of its wait.
const (
	maxRecent      = 2 * tailPage
	maxRecentBytes = 1 << 20
)

// A waiter waits for a reason to repeat a step of the protocol.
type waiter struct {
	scope protocol.Scope
	idle  *protocol.Idle
	wake  func()

	waiting bool
	retry   *time.Timer // for idle.Retry, or nil

	// quiet and lags are the outcome. quiet is the result of protocol.Ring.Await. lags means that the waiter was
	// woken to read the log of a member that its last step did not wait for.
	quiet map[ring.Node]protocol.Position
	lags  bool
}

type waiterSet map[*waiter]struct{}

// A tail is the node's knowledge of the end of one member's log.
type tail struct {
	member ring.Node
	// up is set if the last request succeeded.
	up bool
	// at is the position that the replies have reached. recent holds all selected entries after the number from,
	// and bytes is the size of their keys.
	at     protocol.Position
	from   uint64
	recent []TailEntry
	bytes  int
	// lagging holds the waiters for which the log may have an entry in scope between their position and at. For
	// all other waiters it has none.
	lagging waiterSet
	// joined holds a token if a waiter has arrived since the poller last backed off; see tailBackoff.
	joined chan struct{}
}

// waiters decides when to wake whom. It does no I/O, and tails.mu guards it.
type waiters struct {
	// epoch is that of the configuration whose members have tails. It is 0 while there are none.
	epoch uint64
	tails map[ring.Node]*tail

	byScope map[protocol.Scope]waiterSet
	// lengths counts the prefixes in byScope by their length, so that a key costs a lookup for each length.
	lengths map[int]int
	// prefixes selects the keys that the tails receive. wanted is what the waiters have needed since the last call
	// of narrow. Both are replaced, never modified.
	prefixes, wanted []string

	woken []*waiter
}

func newWaiters() *waiters {
	return &waiters{tails: map[ring.Node]*tail{}, byScope: map[protocol.Scope]waiterSet{}, lengths: map[int]int{}}
}

// all iterates over the waiters. They may be removed meanwhile.
func (ws *waiters) all(yield func(*waiter) bool) {
	for _, set := range ws.byScope {
		for w := range set {
			if !yield(w) {
				return
			}
		}
	}
}

// configure gives each member of conf a tail. If the epoch has changed, it wakes all waiters and returns true.
func (ws *waiters) configure(conf *ring.Configuration) (changed bool) {
	if conf.Epoch == ws.epoch {
		return false
	}
	for w := range ws.all {
		ws.wake(w)
	}
	tails := map[ring.Node]*tail{}
	for _, m := range conf.Nodes() {
		if tails[m] = ws.tails[m]; tails[m] == nil {
			tails[m] = &tail{member: m, lagging: waiterSet{}, joined: make(chan struct{}, 1)}
		}
	}
	ws.epoch, ws.tails = conf.Epoch, tails
	return true
}

// withPrefix returns a list of prefixes that also selects the keys under prefix.
func withPrefix(prefixes []string, prefix string) []string {
	switch {
	case selects(prefixes, prefix):
		return prefixes
	case len(prefixes) == maxTailPrefixes:
		return []string{""}
	}
	return append(slices.Clip(prefixes), prefix)
}

// include makes the tails receive the keys under a prefix. If they did not before, it returns true, and replies to
// earlier requests must be dropped.
func (ws *waiters) include(prefix string) (widened bool) {
	if ws.wanted = withPrefix(ws.wanted, prefix); selects(ws.prefixes, prefix) {
		return false
	}
	ws.prefixes = withPrefix(ws.prefixes, prefix)
	for _, tl := range ws.tails {
		tl.forget()
	}
	return true
}

// narrow drops the prefixes that nobody has waited on since its last call, and the tails if no prefix remains.
func (ws *waiters) narrow() {
	if len(ws.wanted) == 0 {
		ws.epoch, ws.tails = 0, map[ring.Node]*tail{}
	}
	if !slices.ContainsFunc(ws.wanted, func(p string) bool { return !selects(ws.prefixes, p) }) {
		ws.prefixes = ws.wanted
	}
	ws.wanted = nil
	for scope := range ws.byScope {
		ws.wanted = withPrefix(ws.wanted, scope.Prefix)
	}
}

// add registers a waiter whose prefix is included, and wakes it if it has already missed something.
func (ws *waiters) add(w *waiter) {
	if w.idle.Epoch != ws.epoch {
		ws.woken = append(ws.woken, w)
		return
	}
	if ws.byScope[w.scope] == nil {
		if ws.byScope[w.scope] = (waiterSet{}); !w.scope.Exact {
			ws.lengths[len(w.scope.Prefix)]++
		}
	}
	ws.byScope[w.scope][w], w.waiting = struct{}{}, true
	missed := false
	for _, tl := range ws.tails {
		missed = tl.check(w) || missed
		select {
		case tl.joined <- struct{}{}:
		default:
		}
	}
	if missed {
		ws.wake(w)
	}
}

// remove unregisters a waiter, if it is waiting, and records how far the logs were quiet.
func (ws *waiters) remove(w *waiter) {
	if !w.waiting {
		return
	}
	if w.waiting = false; w.retry != nil {
		w.retry.Stop()
	}
	w.quiet = make(map[ring.Node]protocol.Position, len(ws.tails))
	for m, tl := range ws.tails {
		if _, lags := tl.lagging[w]; !lags {
			w.quiet[m] = tl.at
		}
		delete(tl.lagging, w)
	}
	if delete(ws.byScope[w.scope], w); len(ws.byScope[w.scope]) > 0 {
		return
	}
	delete(ws.byScope, w.scope)
	if n := len(w.scope.Prefix); !w.scope.Exact {
		if ws.lengths[n]--; ws.lengths[n] == 0 {
			delete(ws.lengths, n)
		}
	}
}

// wake is like remove, and adds the waiter to the result of takeWoken.
func (ws *waiters) wake(w *waiter) {
	if w.waiting {
		ws.remove(w)
		ws.woken = append(ws.woken, w)
	}
}

func (ws *waiters) takeWoken() (woken []*waiter) {
	woken, ws.woken = ws.woken, nil
	return woken
}

// wakeLagging wakes the waiters that lag at a member that responds. It runs only periodically: the other members
// report every change too, and a member that is slower than the rest would otherwise cause a loop.
func (ws *waiters) wakeLagging(usable func(ring.Node) bool) {
	for m, tl := range ws.tails {
		if tl.up && usable(m) {
			for w := range tl.lagging {
				w.lags = true
				ws.wake(w)
			}
		}
	}
}

// extend adds a reply to a tail, and wakes the waiters that it concerns.
func (ws *waiters) extend(tl *tail, reply *TailReply) {
	for _, e := range reply.Entries {
		ws.notify(tl, e, protocol.Scope{Prefix: e.Key, Exact: true})
		for n := range ws.lengths {
			if n <= len(e.Key) {
				ws.notify(tl, e, protocol.Scope{Prefix: e.Key[:n]})
			}
		}
	}
	recheck := !tl.up || reply.Lost || reply.Next.Log != tl.at.Log
	tl.up, tl.at = true, reply.Next
	if tl.remember(reply.Entries); reply.Lost {
		tl.forget()
		for w := range ws.all {
			tl.lagging[w] = struct{}{}
		}
	}
	if recheck {
		for w := range tl.lagging {
			if tl.check(w) {
				ws.wake(w)
			}
		}
	}
}

// notify tells the waiters of a scope about an entry in it, which is after tl.at.
func (ws *waiters) notify(tl *tail, e TailEntry, scope protocol.Scope) {
	for w := range ws.byScope[scope] {
		_, lags := tl.lagging[w]
		switch _, read := w.idle.Read[tl.member]; {
		case lags || e.Number <= w.idle.Position(tl.member).Number:
		case read:
			ws.wake(w)
		default:
			tl.lagging[w] = struct{}{}
		}
	}
}

// check updates whether a waiter is lagging, and reports whether to wake it now for that reason.
func (tl *tail) check(w *waiter) (wake bool) {
	at := w.idle.Position(tl.member)
	if tl.isQuietAfter(at, w.scope) {
		delete(tl.lagging, w)
		return false
	}
	tl.lagging[w] = struct{}{}
	_, read := w.idle.Read[tl.member]
	return read && tl.up && at.Number < tl.at.Number
}

// isQuietAfter reports whether the log is known to have no entry in scope between a position and tl.at.
func (tl *tail) isQuietAfter(at protocol.Position, scope protocol.Scope) bool {
	if at.Log == 0 || at.Log != tl.at.Log || at.Number < tl.from {
		return false
	}
	first := sort.Search(len(tl.recent), func(i int) bool { return tl.recent[i].Number > at.Number })
	return !slices.ContainsFunc(tl.recent[first:], func(e TailEntry) bool { return scope.Contains(e.Key) })
}

// remember appends entries to recent, and drops the oldest ones beyond its limits.
func (tl *tail) remember(entries []TailEntry) {
	for _, e := range entries {
		tl.recent, tl.bytes = append(tl.recent, e), tl.bytes+len(e.Key)
	}
	for len(tl.recent) > maxRecent || tl.bytes > maxRecentBytes {
		oldest := &tl.recent[0]
		tl.from, tl.bytes = oldest.Number, tl.bytes-len(oldest.Key)
		*oldest, tl.recent = TailEntry{}, tl.recent[1:]
	}
}

// forget empties recent.
func (tl *tail) forget() { tl.from, tl.recent, tl.bytes = tl.at.Number, nil, 0 }
