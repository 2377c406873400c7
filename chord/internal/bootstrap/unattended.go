package bootstrap

import (
	"errors"
	"fmt"
	"strings"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// checkSeedsAnswered returns an error while a ring may exist behind seeds that have not answered. An orchestrator gives new
// copies the settings of the founders. If it starts enough of them at once, they could found an empty ring and become ready,
// and it would then discard the old copies with all the data.
//
// Fewer unanswered seeds than a quorum do not count, so that a machine that is gone does not keep a service from starting.
// A seed with another key is not gone, and may have the last copy of the data, so one of those is enough.
func (b *Bootstrapper) checkSeedsAnswered() error {
	if !b.opts.Unattended || len(b.opts.Seeds) == 0 {
		return nil
	}
	select {
	case <-b.core.Gossip.SeedsTried():
	default:
		return errors.New("waiting for the first attempt to contact the seeds")
	}
	var addrs []string
	keysDiffer := false
	for _, seed := range b.core.Gossip.UnansweredSeeds() {
		addrs, keysDiffer = append(addrs, seed.Addr), keysDiffer || seed.KeysDiffer
	}
	if keysDiffer || len(addrs) >= ring.Majority(b.opts.Expect) {
		return fmt.Errorf("cannot join the seeds at %s, which may belong to an existing ring, so this node will not bootstrap one. "+
			"Check the network and the secret, or remove machines that are gone from the seeds", strings.Join(addrs, ", "))
	}
	return nil
}
