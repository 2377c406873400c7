package integration

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/internal/harness/cluster"
	"github.com/chord-plugin/chord-plugin/internal/harness/process"
)

// TestRestartIntoPartition restarts two of five members just as a partition leaves them with one other. The
// three must serve without waiting for the unreachable seeds. In the profile wan, a connection to one of
// those takes 30 seconds to time out, which a busy machine cannot be mistaken for.
func TestRestartIntoPartition(t *testing.T) {
	const limit = 25 * time.Second
	r := startRing(t, func(c *cluster.Config) { c.Proxied, c.Args = true, []string{"-profile", "wan"} })
	restarted, majority := r.Members[:2], r.Members[:3]
	for _, m := range restarted {
		r.must(m.Kill())
	}
	r.Network.Cut(majority)
	began := time.Now()
	for _, m := range restarted {
		r.must(m.Start())
	}
	ctx, cancel := context.WithTimeout(r.ctx, limit)
	defer cancel()
	for _, target := range r.targets(majority...) {
		r.must(process.Wait(ctx, "a write at "+target.Name, func(ctx context.Context) error {
			ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
			defer cancel()
			_, err := target.Backend.Put(ctx, target.Name, []byte("v"), backend.PutOptions{})
			return err
		}))
	}
	t.Logf("the majority serves %d ms after the restart", time.Since(began).Milliseconds())
	// Otherwise they would lose each other again when gossip declares the previous incarnations dead.
	for _, m := range restarted {
		api, err := m.Client()
		r.must(err)
		r.must(process.Wait(ctx, "gossip to reach "+m.Name, func(ctx context.Context) error {
			members, err := api.Members(ctx)
			if err != nil {
				return err
			}
			if !slices.ContainsFunc(members, func(o ringadmin.Member) bool {
				return o.Name == majority[2].Name && o.State == "alive" && o.GossipAddr != ""
			}) {
				return fmt.Errorf("it lists %+v", members)
			}
			return nil
		}))
	}
	r.Network.Heal()
}
