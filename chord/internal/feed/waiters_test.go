package feed

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	protocol "github.com/chord-plugin/chord-plugin/chord/internal/protocol/feed"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

var onlyMember = ringtest.Member(0).ID.Node()

func at(number int) protocol.Position { return protocol.Position{Log: 1, Number: uint64(number)} }

// newTail returns the waiters of a ring of one member, whose log ends at position 0.
func newTail() (*waiters, *tail) {
	ws := newWaiters()
	ws.configure(ringtest.Configuration(0))
	tl := ws.tails[onlyMember]
	ws.extend(tl, &TailReply{Next: at(0), Lost: true})
	return ws, tl
}

// addWaiter adds a waiter that has read the log up to a position.
func addWaiter(ws *waiters, scope protocol.Scope, read protocol.Position) *waiter {
	w := &waiter{scope: scope, idle: &protocol.Idle{Epoch: 1, Read: map[ring.Node]protocol.Position{onlyMember: read}}}
	ws.include(scope.Prefix)
	ws.add(w)
	return w
}

// Waiters come and go while a log grows, and while the tail lags behind it, fails and loses its position.
func TestWaitersMissNoEntry(t *testing.T) {
	keys := []string{"a", "a/1", "a/2", "b", "b/1", "c"}
	for seed := range uint64(200) {
		rng := rand.New(rand.NewPCG(seed, 1))
		ws, tl := newTail()
		var log []string
		var live []*waiter
		missed := func(w *waiter, upTo protocol.Position) bool {
			from := w.idle.Read[onlyMember].Number
			return from < upTo.Number && slices.ContainsFunc(log[from:upTo.Number], w.scope.Contains)
		}
		for range 200 {
			switch n := rng.IntN(20); {
			case n < 6:
				log = append(log, keys[rng.IntN(len(keys))])
			case n < 10:
				scope := protocol.Scope{Prefix: keys[rng.IntN(len(keys))], Exact: rng.IntN(2) == 0}
				live = append(live, addWaiter(ws, scope, at(max(len(log)-rng.IntN(3), 0))))
			case n < 16:
				reply := &TailReply{Next: at(min(int(tl.at.Number)+rng.IntN(4), len(log)))}
				for i := tl.at.Number; i < reply.Next.Number; i++ {
					if selects(ws.prefixes, log[i]) {
						reply.Entries = append(reply.Entries, TailEntry{Number: i + 1, Key: log[i]})
					}
				}
				ws.extend(tl, reply)
			case n == 16:
				ws.extend(tl, &TailReply{Next: at(len(log)), Lost: true})
			case n == 17:
				tl.up = false
			case len(live) == 0:
			case n == 18:
				ws.narrow()
			default:
				ws.remove(live[rng.IntN(len(live))])
			}
			for _, w := range live {
				require.False(t, w.waiting && tl.up && missed(w, tl.at), "seed %d: a waiter was not woken", seed)
				require.False(t, missed(w, w.quiet[onlyMember]), "seed %d: a cursor would skip an entry", seed)
			}
			live = slices.DeleteFunc(live, func(w *waiter) bool { return !w.waiting })
		}
		for _, w := range live {
			ws.remove(w)
		}
		require.Empty(t, ws.byScope)
		require.Empty(t, ws.lengths)
		require.Empty(t, tl.lagging)
	}
}

func TestWaiterIgnoresEntriesThatItHasRead(t *testing.T) {
	ws, tl := newTail()
	w := addWaiter(ws, protocol.Scope{Prefix: "k"}, at(1))
	ws.extend(tl, &TailReply{Next: at(2), Entries: []TailEntry{{Number: 1, Key: "k"}, {Number: 2, Key: "other"}}})
	require.Empty(t, ws.takeWoken())
	ws.extend(tl, &TailReply{Next: at(3), Entries: []TailEntry{{Number: 3, Key: "k"}}})
	require.Equal(t, []*waiter{w}, ws.takeWoken())
	require.Equal(t, at(2), w.quiet[onlyMember])
}

func TestWaiterOutlastsRestartOfMember(t *testing.T) {
	ws, tl := newTail()
	w := addWaiter(ws, protocol.Scope{Prefix: "k"}, at(0))
	tl.up = false
	restarted := protocol.Position{Log: 2, Number: 1 << 40}
	ws.extend(tl, &TailReply{Next: restarted})
	require.Empty(t, ws.takeWoken())
	ws.remove(w)
	require.Equal(t, restarted, w.quiet[onlyMember])
}

func TestUnreadMemberWakesOnlyPeriodically(t *testing.T) {
	for name, position := range map[string]protocol.Position{"behind": at(0), "not admitted": {}} {
		ws, tl := newTail()
		w := &waiter{idle: &protocol.Idle{Epoch: 1, Unread: map[ring.Node]protocol.Position{onlyMember: position}}}
		ws.include("")
		ws.add(w)
		ws.extend(tl, &TailReply{Next: at(1), Entries: []TailEntry{{Number: 1, Key: "k"}}})
		ws.wakeLagging(func(ring.Node) bool { return false })
		require.Empty(t, ws.takeWoken(), name)
		ws.wakeLagging(func(ring.Node) bool { return true })
		require.Equal(t, []*waiter{w}, ws.takeWoken(), name)
		require.True(t, w.lags, name)
		require.Empty(t, w.quiet, name)
	}
}

func TestRingChangeWakesAllWaiters(t *testing.T) {
	ws, tl := newTail()
	w := addWaiter(ws, protocol.Scope{}, at(0))
	conf := ringtest.Configuration(0, 1)
	conf.Epoch = 2
	require.True(t, ws.configure(conf))
	require.Equal(t, []*waiter{w}, ws.takeWoken())
	require.Len(t, ws.tails, 2)
	require.Same(t, tl, ws.tails[onlyMember])
	late := addWaiter(ws, protocol.Scope{}, at(0))
	require.Equal(t, []*waiter{late}, ws.takeWoken(), "its step ran in the previous epoch")
}

func TestPrefixesFollowTheWaiters(t *testing.T) {
	ws, _ := newTail()
	stays := addWaiter(ws, protocol.Scope{Prefix: "stays/"}, at(0))
	require.False(t, ws.include("stays/below/"))
	for i := range maxTailPrefixes {
		require.Len(t, ws.prefixes, i+1)
		require.True(t, ws.include(fmt.Sprint(i, "/")))
	}
	require.Equal(t, []string{""}, ws.prefixes)
	ws.narrow()
	ws.narrow()
	require.Equal(t, []string{"stays/"}, ws.prefixes)
	ws.remove(stays)
	ws.narrow()
	require.NotEmpty(t, ws.tails, "the caller may come back")
	ws.narrow()
	require.Empty(t, ws.tails)
}

func TestTailRemembersOnlyRecentEntries(t *testing.T) {
	ws, tl := newTail()
	ws.include("")
	for i := 1; i <= maxRecent+1; i++ {
		ws.extend(tl, &TailReply{Next: at(i), Entries: []TailEntry{{Number: uint64(i), Key: "other"}}})
	}
	require.Len(t, tl.recent, maxRecent)
	require.True(t, addWaiter(ws, protocol.Scope{Prefix: "k"}, at(1)).waiting)
	require.False(t, addWaiter(ws, protocol.Scope{Prefix: "k"}, at(0)).waiting, "the tail cannot tell what entry 1 was")
}
