package chord

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/chord/internal/bootstrap"
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
	"github.com/chord-plugin/chord-plugin/internal/testutil/simnet"
)

// numberedCopies are the nodes of a service, which have the same seeds and expect three founders. Each has an address
// that follows from its number.
type numberedCopies struct {
	t       *testing.T
	running map[int]*Instance
	// change adjusts the configuration of each node that starts.
	change func(number int, cfg *Config)
	first  string // the ID of the first ring
}

const copyAddresses = 7

// startNumberedCopies founds a ring of the copies 0 to 2, and stores the key "k".
func startNumberedCopies(t *testing.T, change func(number int, cfg *Config)) *numberedCopies {
	c := &numberedCopies{t: t, running: map[int]*Instance{}, change: change}
	c.start(0, 1, 2)
	for _, i := range c.running {
		require.NoError(t, c.put(i, testTimeout))
	}
	c.first = status(t, c.running[0].Node()).RingID
	c.wait(2 * time.Second) // for gossip
	return c
}

func (c *numberedCopies) start(numbers ...int) {
	addr := func(number int) string { return fmt.Sprint("127.0.0.1:", 7100+number) }
	for _, number := range numbers {
		cfg := Config{Name: fmt.Sprint("m", number), Memory: true, Expect: 3, GossipAddr: addr(number)}
		for seed := range copyAddresses {
			cfg.Seeds = append(cfg.Seeds, addr(seed))
		}
		if c.change != nil {
			c.change(number, &cfg)
		}
		applyTestDefaults(c.t, &cfg)
		cfg.actDurable = false
		i, err := Start(cfg)
		require.NoError(c.t, err)
		c.t.Cleanup(func() { require.NoError(c.t, i.Close()) })
		c.running[number] = i
	}
}

// kill stops nodes without a word to the others.
func (c *numberedCopies) kill(numbers ...int) {
	for _, number := range numbers {
		require.NoError(c.t, c.running[number].Close())
		delete(c.running, number)
	}
}

func (c *numberedCopies) wait(d time.Duration) { require.NoError(c.t, core.Sleep(c.t.Context(), d)) }

func (c *numberedCopies) put(i *Instance, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(c.t.Context(), timeout)
	defer cancel()
	_, err := i.Put(ctx, "k", []byte("v"), backend.PutOptions{})
	return err
}

// requireNewRing waits until the given copies serve one ring that is not the first.
func (c *numberedCopies) requireNewRing(numbers ...int) {
	c.t.Helper()
	rings := map[string]bool{}
	for _, number := range numbers {
		i := c.running[number]
		eventually(c.t, func() bool { return c.put(i, time.Second) == nil }, "copy %d serves", number)
		rings[status(c.t, i.Node()).RingID] = true
	}
	require.Len(c.t, rings, 1)
	require.NotContains(c.t, rings, c.first)
}

// requireWaiting checks that the given copies stay with the first ring, which they cannot write to.
func (c *numberedCopies) requireWaiting(numbers ...int) {
	c.t.Helper()
	c.wait(time.Minute)
	for _, number := range numbers {
		i := c.running[number]
		require.Error(c.t, c.put(i, time.Second))
		require.NoError(c.t, i.Err())
		require.EqualValues(c.t, c.first, i.Node().core.Gossip.Self().RingID)
	}
}

// withClient makes copy 6 a client.
func withClient(number int, cfg *Config) {
	if number == 6 {
		cfg.Role, cfg.Memory, cfg.Expect = RoleClient, false, 0
	}
}

// Two members die together, and come back long after gossip has stopped mentioning them. The survivor keeps its data
// for a forced removal. Once it is restarted too, the ring starts over.
func TestLostRingInMemoryStartsOver(t *testing.T) {
	t.Parallel()
	ringtest.Virtual(t, func(t *testing.T) {
		c := startNumberedCopies(t, nil)
		c.kill(0, 1)
		c.wait(time.Minute)
		c.start(0, 1)
		c.requireWaiting(0, 1, 2)
		for _, i := range c.running {
			require.Contains(t, problems(t, i.Node()), "in memory")
			require.Contains(t, problems(t, i.Node()), "chord-plugin remove -force m0 m1")
		}
		c.kill(2)
		c.start(2)
		c.requireNewRing(0, 1, 2)
	})
}

func TestSurvivorOfARingInMemoryKeepsItsKeys(t *testing.T) {
	t.Parallel()
	ringtest.Virtual(t, func(t *testing.T) {
		c := startNumberedCopies(t, nil)
		c.kill(0, 1)
		c.start(0, 1)
		c.requireWaiting(0, 1, 2)
		_, err := c.running[2].Remove(within(t, testTimeout), ringadmin.RemoveRequest{Names: []string{"m0", "m1"}, Force: true, Confirm: true})
		require.NoError(t, err)
		awaitMembers(t, nodesOf(c.running[0], c.running[1], c.running[2]), "m0", "m1", "m2")
		require.Equal(t, "v", get(t, c.running[0].Node(), "k"))
	})
}

// A client does not pass the lost ring on to the new members for good. If its host has used that ring, it stops, so that
// the host does not mistake the empty ring for it.
func TestClientGivesUpALostRing(t *testing.T) {
	t.Parallel()
	for name, used := range map[string]bool{"used": true, "unused": false} {
		t.Run(name, func(t *testing.T) {
			ringtest.Virtual(t, func(t *testing.T) {
				c := startNumberedCopies(t, withClient)
				c.start(6)
				client := c.running[6]
				waitReady(t, client.Node())
				if used {
					require.NoError(t, c.put(client, testTimeout))
				}
				c.kill(0, 1, 2)
				c.start(0, 1, 2)
				c.requireNewRing(0, 1, 2)
				if !used {
					c.requireNewRing(0, 6)
					return
				}
				require.ErrorIs(t, client.Err(), bootstrap.ErrRingLost)
				require.ErrorContains(t, c.put(client, time.Second), "in memory")
			})
		})
	}
}

// The copies are replaced at other addresses while the client is cut off.
func TestClientMovesToTheRingOfItsSeeds(t *testing.T) {
	t.Parallel()
	ringtest.Virtual(t, func(t *testing.T) {
		c := startNumberedCopies(t, withClient)
		c.start(6)
		waitReady(t, c.running[6].Node())
		separate(t, "m6")
		c.kill(0, 1, 2)
		c.start(3, 4, 5)
		c.requireNewRing(3, 4, 5)
		separate(t)
		c.requireNewRing(3, 6)
	})
}

// separate cuts the named nodes off from all others.
func separate(t *testing.T, names ...string) {
	ringtest.SetRoute(t, func(p simnet.Packet) (time.Duration, bool) {
		return ringtest.LinkDelay, slices.Contains(names, p.From) == slices.Contains(names, p.To)
	})
}

// Three newcomers lose their only member, while the two others serve behind a partition. To the newcomers, this looks
// just like the death of all members.
func TestPartitionStartsNoSecondRing(t *testing.T) {
	t.Parallel()
	ringtest.Virtual(t, func(t *testing.T) {
		c := startNumberedCopies(t, nil)
		separate(t, "m0", "m1")
		c.start(3, 4)
		c.wait(10 * time.Second)
		c.kill(2)
		c.start(2)
		c.requireWaiting(2, 3, 4)
		require.NoError(t, c.put(c.running[0], testTimeout))
		advice := problems(t, c.running[3].Node())
		require.Contains(t, advice, "check the network")
		require.Contains(t, advice, "stop all nodes")
		require.NotContains(t, advice, "remove -force", "no member is left to run it")

		separate(t)
		for _, i := range c.running {
			eventually(t, func() bool { return c.put(i, time.Second) == nil }, "the copy serves again")
			require.Equal(t, c.first, status(t, i.Node()).RingID)
		}
	})
}

// Other nodes run at the addresses of all members. One of those members has a disk, and may return with its keys.
func TestRingWithADiskIsNeverGivenUp(t *testing.T) {
	t.Parallel()
	ringtest.Virtual(t, func(t *testing.T) {
		dir := t.TempDir()
		c := startNumberedCopies(t, func(number int, cfg *Config) {
			if number == 2 && dir != "" {
				cfg.Memory, cfg.DataDir, dir = false, dir, ""
			}
		})
		c.kill(0, 1)
		c.start(0, 1)
		c.wait(10 * time.Second)
		c.kill(2)
		c.start(2)
		c.requireWaiting(0, 1, 2)
		require.NotContains(t, problems(t, c.running[0].Node()), "stop all nodes")
	})
}
