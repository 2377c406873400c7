package chord

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/internal/testutil/simnet"
)

const (
	// zoneTrip is the round-trip time between the zones of a twoZoneRing.
	zoneTrip = 60 * time.Millisecond
	// maxTurnTrips is the most round trips that a call may take while others keep writing its key.
	maxTurnTrips = 12
)

// A keyRole is what a node is to a key.
type keyRole string

const (
	firstOwner keyRole = "first owner"
	otherOwner keyRole = "other owner"
	nonOwner   keyRole = "non-owner"
	clientNode keyRole = "client"
)

// A seat says at which node a caller is.
type seat struct {
	role keyRole
	zone string
}

func (s seat) String() string { return fmt.Sprintf("%s in %s", s.role, s.zone) }

// A contest places a caller, the busy writers that it competes with, and the owners of their key.
type contest struct {
	firstZone, quorumZone string
	caller                seat
	writers               []seat
}

func (c contest) String() string {
	return fmt.Sprintf("first owner in %s, quorum in %s, caller at %q, busy writers at %q", c.firstZone, c.quorumZone, c.caller, c.writers)
}

// allContests returns every contest for each way in which the zones can share the owners.
func allContests() []contest {
	return slices.Concat(contestsAt("a", "a"), contestsAt("a", "b"), contestsAt("b", "a"), contestsAt("b", "b"))
}

// contestsAt sets a caller in each seat against a writer in each seat of the other zone, and against writers in all other seats.
func contestsAt(firstZone, quorumZone string) (contests []contest) {
	seats := []seat{{firstOwner, firstZone}, {otherOwner, "a"}, {otherOwner, "b"}, {clientNode, "a"}, {clientNode, "b"}, {nonOwner, "a"}}
	if quorumZone == "a" { // a quorum would take all members of b
		seats = append(seats, seat{nonOwner, "b"})
	}
	for i, caller := range seats {
		for _, writer := range seats {
			if writer.zone != caller.zone {
				contests = append(contests, contest{firstZone, quorumZone, caller, []seat{writer}})
			}
		}
		contests = append(contests, contest{firstZone, quorumZone, caller, slices.Delete(slices.Clone(seats), i, i+1)})
	}
	return contests
}

// shortContests have a first owner that is far from the quorum, so that the nodes can disagree about the primary.
var shortContests = []contest{
	{"b", "a", seat{nonOwner, "b"}, []seat{{nonOwner, "a"}}},
	{"b", "a", seat{clientNode, "b"}, []seat{{clientNode, "a"}}},
	{"b", "a", seat{otherOwner, "b"}, []seat{{otherOwner, "a"}, {clientNode, "a"}}},
	{"b", "b", seat{clientNode, "a"}, []seat{{firstOwner, "b"}}},
}

// The members of zone b count as slow, and so are not primaries. Each announces that itself, and gossip takes a while to
// spread it. These functions select the nodes that have yet to hear of it when a call begins.
var lateNodes = []struct {
	name   string
	isLate func(n, caller *Node) bool
}{
	{"no node", func(_, _ *Node) bool { return false }},
	{"the caller's node", func(n, caller *Node) bool { return n == caller }},
	{"the caller's node and zone a", func(n, caller *Node) bool { return n == caller || n.cfg.Zone == "a" }},
	{"every node", func(_, _ *Node) bool { return true }},
}

// contestCalls are what the caller of a contest does.
var contestCalls = []struct {
	name string
	do   func(ctx context.Context, n *Node, key string) error
}{
	{"put", putOnce},
	{"cas", func(ctx context.Context, n *Node, key string) error {
		_, err := n.Txn(ctx, []backend.TxnOp{{Verb: backend.VerbCAS, Key: key, Value: []byte("v"), Index: 1}})
		if errors.Is(err, backend.ErrConflict) { // no index stays current for long enough
			return nil
		}
		return err
	}},
	{"delete", func(ctx context.Context, n *Node, key string) error {
		return n.Delete(ctx, key, backend.DeleteOptions{})
	}},
	{"get", func(ctx context.Context, n *Node, key string) error {
		_, err := n.Get(ctx, key, backend.GetOptions{})
		return err
	}},
}

func putOnce(ctx context.Context, n *Node, key string) error {
	_, err := n.Put(ctx, key, []byte("v"), backend.PutOptions{})
	return err
}

// twoZoneRing has four members in zone a, three in the distant zone b, and a client node in each.
type twoZoneRing struct {
	t     *testing.T
	nodes []*Node
	keys  []string // not used yet
}

func openTwoZoneRing(t *testing.T) *twoZoneRing {
	zoneOf := map[string]string{"client-a": "a", "client-b": "b"}
	for i, zone := range layoutZones(4, 3) {
		zoneOf[fmt.Sprint("m", i)] = zone
	}
	ringtest.SetRoute(t, func(p simnet.Packet) (time.Duration, bool) {
		if zoneOf[p.From] == zoneOf[p.To] {
			return 250 * time.Microsecond, true
		}
		return zoneTrip / 2, true
	})
	nodes := openZonedRing(t, nil, 4, 3)
	for _, zone := range []string{"a", "b"} {
		client := openNode(t, Config{Name: "client-" + zone, Role: RoleClient, Zone: zone, Seeds: []string{nodes[0].GossipAddr()}})
		waitReady(t, client)
		nodes = append(nodes, client)
	}
	return &twoZoneRing{t: t, nodes: nodes, keys: ringtest.Keys("k", 20_000)}
}

// awaitAgreement waits until all nodes count the members of zone b as slow.
func (r *twoZoneRing) awaitAgreement() {
	for _, n := range r.nodes {
		eventually(r.t, func() bool { return len(n.core.Peers.SlowMembers()) == 3 }, "%s counts zone b as slow", n.cfg.Name)
	}
}

// quorumZone returns the zone that has most of the owners g.
func (r *twoZoneRing) quorumZone(g *ring.Group) string {
	inside, _ := splitByZone(r.nodes, "a")
	owners := slices.DeleteFunc(inside, func(n *Node) bool { return g.Index(n.core.ID.Node()) < 0 })
	if len(owners) >= ring.Majority(g.Len()) {
		return "a"
	}
	return "b"
}

// nodeAt returns a node that has a seat for the key whose owners are g, or nil.
func (r *twoZoneRing) nodeAt(s seat, g *ring.Group) *Node {
	for _, n := range r.nodes {
		role := otherOwner
		switch i := g.Index(n.core.ID.Node()); {
		case n.cfg.Role == RoleClient:
			role = clientNode
		case i < 0:
			role = nonOwner
		case i == 0:
			role = firstOwner
		}
		if s == (seat{role, n.cfg.Zone}) {
			return n
		}
	}
	return nil
}

// place finds a new key that has all the seats of a contest, whatever the members' IDs are.
func (r *twoZoneRing) place(c contest) (key string, caller *Node, writers []*Node) {
	seats := append([]seat{{firstOwner, c.firstZone}, c.caller}, c.writers...)
	for i, key := range r.keys {
		g := r.nodes[0].core.State().Placement.Group(key)
		var nodes []*Node
		for _, s := range seats {
			nodes = append(nodes, r.nodeAt(s, &g))
		}
		if r.quorumZone(&g) == c.quorumZone && !slices.Contains(nodes, nil) {
			r.keys = r.keys[i+1:]
			return key, nodes[1], nodes[2:]
		}
	}
	require.FailNow(r.t, "no key has this placement", "%v", c)
	return "", nil, nil
}

// timeCall returns how many round trips a call takes.
func timeCall(ctx context.Context, call func(context.Context) error) (float64, error) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	began := time.Now()
	err := call(ctx)
	return float64(time.Since(began)) / float64(zoneTrip), err
}

// keepWriting puts a key up to 50 times a second until stop ends, and returns the round trips of the slowest put.
func (r *twoZoneRing) keepWriting(stop context.Context, c contest, n *Node, key string) (slowest float64) {
	for core.Sleep(stop, rand.N(40*time.Millisecond)) == nil {
		took, err := timeCall(r.t.Context(), func(ctx context.Context) error { return putOnce(ctx, n, key) })
		assert.NoError(r.t, err, "busy writer at %s: %v", n.cfg.Name, c)
		slowest = max(slowest, took)
	}
	return slowest
}

// run makes the calls of a contest while its writers are busy.
func (r *twoZoneRing) run(c contest) {
	t := r.t
	key, caller, writers := r.place(c)
	r.awaitAgreement()
	var busy sync.WaitGroup
	defer busy.Wait()
	stop, cancel := context.WithCancel(t.Context())
	defer cancel()
	slowestWrites := make([]float64, len(writers))
	for i, n := range writers {
		busy.Go(func() { slowestWrites[i] = r.keepWriting(stop, c, n, key) })
	}
	report := ""
	for _, call := range contestCalls {
		var slowest float64
		for _, late := range lateNodes {
			// The longer pauses let the owners forget that the key was contended.
			assert.NoError(t, core.Sleep(t.Context(), rand.N(10*zoneTrip)))
			r.awaitAgreement()
			for _, n := range r.nodes {
				if late.isLate(n, caller) {
					n.core.Peers.SetSlow(nil) // until the node next looks at the gossip
				}
			}
			took, err := timeCall(t.Context(), func(ctx context.Context) error { return call.do(ctx, caller, key) })
			what := fmt.Sprintf("%s while %s is late: %v", call.name, late.name, c)
			assert.NoError(t, err, what)
			assert.LessOrEqual(t, took, float64(maxTurnTrips), "round trips of a %s", what)
			slowest = max(slowest, took)
		}
		report += fmt.Sprintf("%s %.1f, ", call.name, slowest)
	}
	cancel()
	busy.Wait()
	assert.LessOrEqual(t, slices.Max(slowestWrites), float64(maxTurnTrips), "round trips of a busy writer: %v", c)
	t.Logf("%v: %swriters %.1f", c, report, slices.Max(slowestWrites))
}

// TestFarCallerGetsItsTurn checks that in a healthy ring a call ends within a bounded number of round trips, wherever it is
// made, although others keep writing its key. It logs the round trips of the slowest calls in each placement.
func TestFarCallerGetsItsTurn(t *testing.T) {
	ringtest.Virtual(t, func(t *testing.T) {
		contests := allContests()
		if testing.Short() {
			contests = shortContests
		}
		r := openTwoZoneRing(t)
		for _, c := range contests {
			r.run(c)
		}
	})
}
