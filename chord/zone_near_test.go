package chord

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	metrics "github.com/armon/go-metrics"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/internal/testutil/simnet"
)

// readLog records the read requests for one key that members receive from other nodes.
type readLog struct {
	mu              sync.Mutex
	key             string
	asked, forValue []string // the zone of each receiver
}

// attach makes a member report to the log.
func (l *readLog) attach(cfg *Config) {
	zone := cfg.Zone
	cfg.dropMessage = func(m register.Message) bool {
		l.mu.Lock()
		defer l.mu.Unlock()
		if m.Kind == register.MsgRead && m.Key == l.key {
			if l.asked = append(l.asked, zone); !m.Digest {
				l.forValue = append(l.forValue, zone)
			}
		}
		return false
	}
}

// await reads a key until a read asks just a quorum, in zones that ok accepts. At first a read may
// ask all owners, or pass over one that seems slow. Otherwise the choice is the same each time, so retrying
// does not hide a wrong one.
func (l *readLog) await(t *testing.T, n *Node, key string, ok func(asked, forValue []string) bool) {
	t.Helper()
	g := n.core.State().Placement.Group(key)
	others := ring.Majority(g.Len())
	if g.Index(n.ID().Node()) >= 0 {
		others--
	}
	var last string
	eventually(t, func() bool {
		l.mu.Lock()
		l.key, l.asked, l.forValue = key, nil, nil
		l.mu.Unlock()
		_, err := n.Get(within(t, testTimeout), key, backend.GetOptions{})
		l.mu.Lock()
		defer l.mu.Unlock()
		slices.Sort(l.asked)
		last = fmt.Sprintf("asked %v, for the value %v, error %v", l.asked, l.forValue, err)
		return err == nil && len(l.asked) == others && ok(l.asked, l.forValue)
	}, "%s in zone %s reads %s from the nearest owners (%s)", n.cfg.Name, n.cfg.Zone, key, ringtest.Lazy(func() string { return last }))
}

// openZonedReaders bootstraps a ring with one member for each letter of zones, where "-" means no zone. It
// then adds a client in zone a as the last node.
func openZonedReaders(t testing.TB, zones string, change func(cfg *Config)) []*Node {
	nodes := openMembers(t, len(zones), len(zones), func(i int, cfg *Config) {
		cfg.Zone = strings.Trim(zones[i:i+1], "-")
		change(cfg)
	})
	for _, n := range nodes {
		waitReady(t, n)
	}
	client := Config{Name: "client", Role: RoleClient, Zone: "a", Seeds: []string{nodes[0].GossipAddr()}}
	change(&client)
	nodes = append(nodes, openNode(t, client))
	waitReady(t, nodes[len(zones)])
	return nodes
}

func TestReadsStayInZone(t *testing.T) {
	for name, zones := range map[string]string{"3+3+3": "aaabbbccc", "2+2+1": "aabbc", "before the ring adopts zones": "aaab-"} {
		ringtest.RunVirtual(t, name, func(t *testing.T) {
			var log readLog
			nodes := openZonedReaders(t, zones, log.attach)
			keys := numberedKeys("k/", 20)
			fill(t, nodes, keys)
			for _, n := range nodes {
				if n.cfg.Zone == "" {
					continue
				}
				for _, key := range keys {
					g := n.core.State().Placement.Group(key)
					neighbors := 0 // other owners in the reader's zone
					for _, o := range nodes {
						if o != n && o.cfg.Zone == n.cfg.Zone && g.Index(o.ID().Node()) >= 0 {
							neighbors++
						}
					}
					log.await(t, n, key, func(asked, forValue []string) bool {
						if strings.Count(strings.Join(asked, ""), n.cfg.Zone) != min(neighbors, len(asked)) {
							return false
						}
						if g.Index(n.ID().Node()) >= 0 {
							return len(forValue) == 0
						}
						return slices.Equal(forValue, []string{n.cfg.Zone})
					})
				}
			}
		})
	}
}

func TestReadsPreferNearerZone(t *testing.T) { ringtest.Virtual(t, testReadsPreferNearerZone) }

func testReadsPreferNearerZone(t *testing.T) {
	var log readLog
	// Only the client's connection to b is delayed. Otherwise b would be passed over as a slow member.
	ringtest.SetRoute(t, func(p simnet.Packet) (time.Duration, bool) {
		jitter := rand.N(time.Microsecond) // equal round-trip times count as one sample
		if p.From == "client" && p.To == "m1" || p.From == "m1" && p.To == "client" {
			return 100*time.Millisecond + jitter, true
		}
		return ringtest.LinkDelay + jitter, true
	})
	nodes := openZonedReaders(t, "abc", log.attach)
	client := nodes[len(nodes)-1]
	keys := numberedKeys("k/", 20)
	fill(t, nodes[:1], keys)
	for _, key := range keys {
		log.await(t, client, key, func(asked, forValue []string) bool {
			return slices.Equal(asked, []string{"a", "c"}) && slices.Equal(forValue, []string{"a"})
		})
	}
	members := []ring.Node{nodes[1].ID().Node(), nodes[2].ID().Node(), nodes[0].ID().Node()}
	eventually(t, func() bool {
		client.core.Peers.SortByDistance(members)
		return slices.Equal(members, []ring.Node{nodes[0].ID().Node(), nodes[2].ID().Node(), nodes[1].ID().Node()})
	}, "the client ranks the zones a, c, b")
}

// crossZoneSink sums the bytes that a node reports as received from other zones.
type crossZoneSink struct {
	metrics.BlackholeSink
	mu     sync.Mutex
	byZone map[string]float64
}

func newCrossZoneSink(t testing.TB, cfg *Config) *crossZoneSink {
	s := &crossZoneSink{byZone: map[string]float64{}}
	var err error
	cfg.Metrics, err = metrics.New(&metrics.Config{FilterDefault: true}, s)
	require.NoError(t, err)
	return s
}

func (s *crossZoneSink) IncrCounterWithLabels(key []string, n float32, labels []metrics.Label) {
	if slices.Equal(key, []string{"mesh", "cross_zone_bytes_received"}) {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.byZone[labels[0].Value] += float64(n)
	}
}

func (s *crossZoneSink) from(zone string) float64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.byZone[zone]
}

// The bytes of a member, of a client, and of a member that has restarted in another zone are all counted
// under the zone that they came from.
func TestCrossZoneBytesFollowGossip(t *testing.T) {
	ringtest.Virtual(t, testCrossZoneBytesFollowGossip)
}

func testCrossZoneBytesFollowGossip(t *testing.T) {
	cfg := Config{Name: "m0", Zone: "a", Memory: true, Expect: 2}
	sink := newCrossZoneSink(t, &cfg)
	first := openNode(t, cfg)
	seeds := []string{first.GossipAddr()}
	connect := func(cfg Config) *Node {
		n := openNode(t, cfg)
		waitReady(t, n)
		eventually(t, func() bool { return sink.from(cfg.Zone) > 0 }, "bytes from zone %s are counted", cfg.Zone)
		return n
	}

	member := Config{Name: "m1", Zone: "b", DataDir: t.TempDir(), Expect: 2, Seeds: seeds}
	require.NoError(t, connect(member).Close())
	member.Zone = "c"
	connect(member)
	connect(Config{Name: "client", Role: RoleClient, Zone: "d", Seeds: seeds})
	require.Zero(t, sink.from("a"))
}
