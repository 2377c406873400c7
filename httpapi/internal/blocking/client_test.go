package blocking

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
)

var skipped = Name{Of: "p/", Skips: true}

// A world is a prefix whose writes take effect out of order, and some agents that serve it.
type world struct {
	agents []*Prefixes
	// stamps holds the modify index of each key. newest includes deletions.
	stamps map[string]uint64
	newest uint64
	reads  int
}

func newWorld(agents int) *world {
	w := &world{stamps: map[string]uint64{}}
	for range agents {
		w.agents = append(w.agents, &Prefixes{})
	}
	return w
}

func (w *world) put(key string, stamp uint64) {
	w.stamps[key] = max(stamp, w.stamps[key]+1)
	w.newest = max(w.newest, w.stamps[key])
}

func (w *world) list() State {
	page := &backend.ListResult{Index: w.newest}
	for _, key := range slices.Sorted(maps.Keys(w.stamps)) {
		page.Items = append(page.Items, backend.ListItem{Name: key, Entry: &backend.Entry{ModifyIndex: w.stamps[key]}})
	}
	w.reads++
	return StateOf(page, time.Unix(int64(w.reads), 0))
}

// A skipper ignores the entries that are not above its last index, and starts over when the index falls.
type skipper struct {
	index  uint64
	stamps map[string]uint64
	falls  int
	// handled counts the entries that it has not skipped.
	handled int
}

// poll sends one query whose wait expires at once, and another one if the index falls.
func (c *skipper) poll(w *world, agent *Prefixes) {
	s, last := w.list(), c.index
	client := agent.Client(skipped, last)
	switch {
	case last == 0:
		c.index = agent.Issue(skipped, s, 0)
	case client.HasSeen(s):
		c.index = client.SameIndex()
	default:
		c.index = client.NextIndex(s, 0)
	}
	if c.index == last {
		return
	}
	for key, stamp := range w.stamps {
		if stamp > last {
			c.stamps[key] = stamp
			c.handled++
		}
	}
	if c.index < last {
		c.index = 0
		c.falls++
		c.poll(w, agent)
	}
}

// Clients have every entry after each query, whichever agents they ask and however late the writes are. They start over
// only if writes are later than the index is held back, or if an agent cannot know that they are not.
func TestSkippingClientsMissNothing(t *testing.T) {
	const millisecond = second / 1000
	for name, tc := range map[string]struct {
		// pause is the longest time between two writes, and delay the longest from a stamp until its write takes effect.
		pause, delay uint64
		restarts     bool
		falls        bool
	}{
		"near":             {pause: 5 * millisecond, delay: 20 * millisecond},
		"distant":          {pause: 20 * millisecond, delay: 2 * second},
		"wrong clocks":     {pause: 200 * millisecond, delay: 60 * second, falls: true},
		"quiet":            {pause: 60 * second, delay: 60 * second, falls: true},
		"restarted agents": {pause: second, delay: 10 * second, restarts: true, falls: true},
	} {
		t.Run(name, func(t *testing.T) {
			rng := rand.New(rand.NewPCG(1, 2))
			w, now := newWorld(3), uint64(1<<47)
			clients := []*skipper{{stamps: map[string]uint64{}}, {stamps: map[string]uint64{}}}
			for step := range 2000 {
				now += 1 + rng.Uint64N(tc.pause)
				stamp := now
				if rng.IntN(4) == 0 {
					stamp -= rng.Uint64N(tc.delay)
				}
				w.put(fmt.Sprint("p/", rng.IntN(30)), stamp)
				if tc.restarts && rng.IntN(10) == 0 {
					w.agents[rng.IntN(3)] = &Prefixes{}
				}
				if rng.IntN(2) == 0 {
					c := clients[rng.IntN(2)]
					c.poll(w, w.agents[rng.IntN(3)])
					require.Equal(t, w.stamps, c.stamps, "step %d", step)
				}
			}
			require.Equal(t, tc.falls, clients[0].falls+clients[1].falls > 0)
		})
	}
}

func TestSkippingClientRepeatsOnlyRecentWrites(t *testing.T) {
	const writes, perSecond = 300, 3
	w, c := newWorld(1), &skipper{stamps: map[string]uint64{}}
	for i := range uint64(writes) {
		w.put(fmt.Sprint("p/", i), 1<<47+i*second/perSecond)
		c.poll(w, w.agents[0])
	}
	require.Equal(t, w.stamps, c.stamps)
	require.LessOrEqual(t, c.handled, 8*writes)
}

// An agent that knows what a client has seen never doubts it, however long the pauses between its queries are.
func TestIndexRisesAtOneAgent(t *testing.T) {
	w, c := newWorld(1), &skipper{stamps: map[string]uint64{}}
	for i := range uint64(100) {
		w.put(fmt.Sprint("p/", i%7), 1<<47+i*60*second)
		if i%3 == 0 {
			c.poll(w, w.agents[0])
			require.Equal(t, w.stamps, c.stamps)
		}
	}
	require.Zero(t, c.falls)
}

// An agent remembers the state of a client that has waited there, although another agent issued its index.
func TestIndexRisesAfterAnIdleQuery(t *testing.T) {
	w, c := newWorld(2), &skipper{stamps: map[string]uint64{}}
	w.put("p/old", 1<<47)
	w.put("p/k", 1<<47+60*second)
	c.poll(w, w.agents[0])
	c.poll(w, w.agents[1])
	w.put("p/k", 1<<47+61*second)
	c.poll(w, w.agents[1])
	require.Equal(t, w.stamps, c.stamps)
	require.Zero(t, c.falls)
}

func TestRememberedStampsAreBounded(t *testing.T) {
	var p Prefixes
	const entries = 1024
	s := State{Newest: 1 << 47, stamps: make([]uint64, entries)}
	for i := range maxResponses {
		p.Issue(Name{Of: fmt.Sprint(i), Skips: true}, s, 0)
	}
	require.Len(t, p.older.sent, maxResponseStamps/entries)
	require.LessOrEqual(t, len(p.recent.arrivals), maxResponseStamps/entries)
}

// A late write is found however many entries are newer, and a write of an old key is not taken for one.
func TestLateWriteBehindManyEntriesIsNotSkipped(t *testing.T) {
	const start, keys = 1 << 47, 3000
	for name, other := range map[string]int{"same agent": 0, "other agent": 1} {
		t.Run(name, func(t *testing.T) {
			w, c := newWorld(2), &skipper{stamps: map[string]uint64{}}
			for i := range uint64(keys) {
				w.put(fmt.Sprint("p/", i), start+i*second/10)
			}
			c.poll(w, w.agents[0])
			w.put("p/0", w.newest+second)
			c.poll(w, w.agents[0])
			require.Zero(t, c.falls)

			w.put("p/1", start+10*second+1)
			c.poll(w, w.agents[other])
			require.Equal(t, w.stamps["p/1"], c.stamps["p/1"])
		})
	}
}

// The clients of one large response do not make an agent forget the others.
func TestRepeatedResponseIsRememberedOnce(t *testing.T) {
	var p Prefixes
	other := Name{Of: "other/", Skips: true}
	index := p.Issue(other, State{Newest: 1 << 47}, 0)
	large := State{Newest: 1 << 47, stamps: make([]uint64, maxStamps)}
	for range 3 {
		p.Issue(skipped, large, 0)
	}
	require.True(t, p.Client(other, index).known)
}
