package chord

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
	"github.com/chord-plugin/chord-plugin/internal/testutil/simnet"
)

// TestWritesDoNotWaitForLostMembers loses two of five members. Writes at the others, and at a client, must
// not stall, neither before nor after gossip has detected the loss.
func TestWritesDoNotWaitForLostMembers(t *testing.T) {
	const maxStall = time.Second
	lost := []string{"m0", "m1"}
	for name, fault := range map[string]func(*testing.T, *simnet.Host){
		"killed":      func(_ *testing.T, h *simnet.Host) { h.Kill() },
		"powered off": func(_ *testing.T, h *simnet.Host) { h.PowerOff() },
		"deaf": func(t *testing.T, _ *simnet.Host) {
			ringtest.SetRoute(t, func(p simnet.Packet) (time.Duration, bool) {
				return ringtest.LinkDelay, !slices.Contains(lost, p.To)
			})
		},
	} {
		ringtest.RunVirtual(t, name, func(t *testing.T) {
			nodes := openRing(t, 5)
			nodes = append(nodes, openNode(t, Config{Name: "client", Role: RoleClient, Seeds: []string{nodes[0].GossipAddr()}}))
			waitReady(t, nodes[5])
			var writers sync.WaitGroup
			for _, n := range nodes[len(lost):] {
				writers.Go(func() {
					for i := range 150 {
						_, err := n.Put(within(t, maxStall), fmt.Sprint(n.cfg.Name, "/", i%20), nil, backend.PutOptions{})
						if !assert.NoError(t, err, "write %d at %s", i, n.cfg.Name) {
							return
						}
						<-time.After(100 * time.Millisecond)
					}
				})
			}
			<-time.After(time.Second)
			for _, n := range nodes[:len(lost)] {
				fault(t, n.cfg.env.Network.(*simnet.Host))
			}
			writers.Wait()
		})
	}
}
