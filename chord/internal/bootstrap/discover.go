package bootstrap

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/gossip"
)

const (
	// discoverInterval is how often a node without a ring looks for one.
	discoverInterval = 100 * time.Millisecond
	// proposalTimeout bounds one Prepare or Accept request to another founder.
	proposalTimeout = 2 * time.Second
	// SeedGrace is how long a node that could bootstrap a ring alone waits for its seeds to report an
	// existing ring.
	SeedGrace = 3 * time.Second
)

// findRing joins an existing ring or bootstraps a new one. It retries until the node has a ring or stops.
func (b *Bootstrapper) findRing() {
	tick := time.NewTicker(discoverInterval)
	defer tick.Stop()
	logged := ""
	var backoff proposalBackoff
	for {
		err := b.findRingOnce(&backoff)
		if b.core.State() != nil {
			return
		}
		b.followLoss()
		if err != nil && b.core.Context().Err() == nil {
			b.core.SetReason(err.Error())
			if err.Error() != logged {
				logged = err.Error()
				level := hclog.Info
				if errors.Is(err, errExpectMismatch) || errors.Is(err, errRetired) {
					level = hclog.Warn
				}
				b.core.Log.Log(level, "no ring yet", "reason", logged)
			}
		}
		select {
		case <-tick.C:
		case <-b.core.Context().Done():
			return
		}
	}
}

// proposalBackoff decides when a founder that has accepted a configuration proposes it again, unless it is
// the first of the set. Each proposal preempts the one in progress, so the first founder is given time to
// contact all the others.
type proposalBackoff struct{ next time.Duration }

func (t *proposalBackoff) due(now time.Duration, founders int) bool {
	due := t.next != 0 && now >= t.next
	if due || t.next == 0 {
		t.next = now + time.Duration(founders)*proposalTimeout
	}
	return due
}

func (b *Bootstrapper) findRingOnce(backoff *proposalBackoff) error {
	nodes := b.core.Gossip.Members()
	var unavailable error
	for _, g := range nodes {
		if g.ID != b.core.ID && g.Role == gossip.RoleMember && g.Epoch > 0 && (g.State == gossip.Alive || g.State == gossip.Suspect) {
			conf, err := b.membership.FetchConfiguration(g.ID.Node())
			if err != nil {
				unavailable = fmt.Errorf("%q is in ring %s, but its configuration is not available yet: %w", g.Name, g.RingID, err)
				continue // gossip may reach a member that the mesh does not
			}
			b.askAboutStrangers(conf, g, nodes)
			err = b.join(conf, nodes)
			if err == errBound {
				continue
			}
			return err
		}
	}
	if unavailable != nil {
		return unavailable
	}
	if bound := b.acceptor.bound(); bound != nil {
		if slices.ContainsFunc(b.core.Gossip.Refusals(), func(s gossip.Refusal) bool { return s.RingID == bound.RingID }) {
			// The ring that this member voted for exists, so it needs no seed to vouch for it.
			return b.membership.BeforeActivation(func() error { return b.core.Gossip.SetRing(bound.RingID, 0) })
		}
		set := make([]founder, len(bound.New.Members))
		for i, m := range bound.New.Members {
			set[i] = founder{m.ID, m.Name}
		}
		if set[0].id != b.core.ID && !backoff.due(b.core.Uptime(), len(set)) {
			return fmt.Errorf("waiting for %q to finish bootstrapping the ring, which needs all of %v; start any that are down", set[0].name, bound.Names())
		}
		return b.bootstrapRing(set)
	}
	if self := b.core.Gossip.Self(); self.RingID != "" {
		return fmt.Errorf("waiting for a member of ring %s to appear; this node has heard of that ring, so it will not bootstrap a new one. "+
			"Start its members with their data directories. If that ring was in memory or its disks are gone, stop all nodes before you start any again", self.RingID)
	}
	if err := b.checkRefusals(); err != nil {
		return err
	}
	if b.self.retired != "" && b.core.Uptime() >= b.core.Gossip.RejoinWindow() {
		return fmt.Errorf("%w. If the whole ring has stopped, start the members that stopped last. To join a ring, set seeds to its members (the seeds are %s). To bootstrap a new, empty ring, delete %s and restart",
			errRetired, seedList(b.opts.Seeds), b.self.retired)
	}
	if b.opts.Expect == 0 {
		return fmt.Errorf("waiting for a member of a ring to appear; the seeds are %s", seedList(b.opts.Seeds))
	}
	if b.opts.Expect == 1 {
		if err := b.checkBootstrapAlone(); err != nil {
			return err
		}
	}
	set, err := b.selectFounders(nodes)
	if err != nil {
		return err
	}
	if err := b.checkSeedsAnswered(); err != nil {
		return err
	}
	if set[0].id != b.core.ID {
		return fmt.Errorf("waiting for %q to propose the ring", set[0].name)
	}
	return b.bootstrapRing(set)
}

// checkRefusals returns an error if a ring that gossip has refused may be the one that this node is meant for, so
// that bootstrapping would put an empty ring next to it.
func (b *Bootstrapper) checkRefusals() error {
	for _, s := range b.core.Gossip.Refusals() {
		if s.Seed || b.opts.Expect == 0 || s.Mismatch == "" && (s.Invites || b.opts.Expect == 1) {
			return errors.New(s.Reason())
		}
	}
	return nil
}

// checkBootstrapAlone returns an error while a node that could bootstrap a ring alone must still wait for
// signs of an existing ring. These may come from its seeds or, if it stores data on disk, from members that
// are trying to reconnect to it. The first member of a ring may have lost its disk while its settings still
// tell it to bootstrap.
func (b *Bootstrapper) checkBootstrapAlone() error {
	select {
	case <-b.core.Gossip.SeedsTried():
	default:
		if len(b.opts.Seeds) > 0 {
			return errors.New("waiting for the first attempt to contact the seeds")
		}
	}
	silent, unknown := b.core.Gossip.UnreachableSeeds()
	if len(unknown) > 0 {
		return fmt.Errorf("cannot resolve the seeds %s; they may belong to an existing ring, so this node will not bootstrap one. Correct them, or remove them to bootstrap a ring alone", strings.Join(unknown, ", "))
	}
	if len(b.opts.Seeds) > 0 && b.core.Uptime() < SeedGrace {
		return fmt.Errorf("waiting %v for the seeds to report a ring before bootstrapping one alone", SeedGrace)
	}
	for _, conn := range b.core.Mesh.RoutingTable() {
		p := conn.Peer()
		unrelated := func(s gossip.Refusal) bool { return s.RingID == p.RingID && s.Mismatch != "" }
		if p.RingID != "" && !slices.ContainsFunc(b.core.Gossip.Refusals(), unrelated) {
			return fmt.Errorf("%q at %s is connected and belongs to ring %s, but gossip does not report that ring; is secret or gossip_key the same on both nodes?", p.Name, p.Addr, p.RingID)
		}
	}
	if wait := b.core.Gossip.RejoinWindow(); !b.core.Memory && b.core.Uptime() < wait {
		return fmt.Errorf("the data directory is new; waiting %v for members of an existing ring to reconnect before bootstrapping one alone", wait.Round(time.Second))
	}
	if len(silent) > 0 {
		b.core.Log.Warn("bootstrapping a ring alone although some seeds do not answer; if they already have a ring, stop this node, empty its data directory and start it without expect", "seeds", strings.Join(silent, ", "))
	}
	return nil
}

// errExpectMismatch means that members waiting to bootstrap have different values of expect.
var errExpectMismatch = errors.New("start all members with the same expect")

// errRetired means that a node would bootstrap a ring, but for the history of its data directory.
var errRetired = errors.New("the data directory belonged to a member that left its ring or was removed, so this node will not bootstrap a new ring")

// errBound means that this member has accepted the first configuration of a different ring.
var errBound = errors.New("already committed to bootstrapping another ring")

// join activates the configuration of a discovered ring, unless this member may be a founder of another
// ring.
func (b *Bootstrapper) join(conf *ring.Configuration, nodes []gossip.Node) error {
	if err := b.opts.checkReplicas(conf); err != nil {
		return err
	}
	ringOf := map[ring.ID]ring.RingID{}
	for _, g := range nodes {
		if g.Epoch > 0 {
			ringOf[g.ID] = g.RingID
		}
	}
	if err := b.learnTime(conf); err != nil {
		return err
	}
	return b.membership.ActivateIf(conf, func() error {
		if !b.acceptor.mayJoin(conf, ringOf) {
			return errBound
		}
		return nil
	})
}

func seedList(seeds []string) string {
	if len(seeds) == 0 {
		return "none"
	}
	return strings.Join(seeds, ", ")
}

// selectFounders returns the members that should bootstrap the ring: the first Expect, by ID, of those that
// have no ring and the same value of Expect.
func (b *Bootstrapper) selectFounders(nodes []gossip.Node) ([]founder, error) {
	var set []founder
	var others []string
	for _, g := range nodes {
		switch {
		case g.Role != gossip.RoleMember || g.RingID != "" || !b.core.Answers(&g) && g.ID != b.core.ID || g.MeshAddr == "":
		case g.Expect == b.opts.Expect:
			set = append(set, founder{g.ID, g.Name})
		case g.Expect > 0:
			others = append(others, fmt.Sprintf("%q expects %d", g.Name, g.Expect))
		}
	}
	if len(set) < b.opts.Expect {
		err := fmt.Errorf("waiting for %d members to bootstrap a ring, found %d", b.opts.Expect, len(set))
		if b.core.Gossip.KeysDiffer() {
			err = fmt.Errorf("%w; the seeds have another secret or gossip key", err)
		} else if silent, _ := b.core.Gossip.UnreachableSeeds(); len(silent) > 0 {
			err = fmt.Errorf("%w; no answer from the gossip port of %s (UDP and TCP)", err, strings.Join(silent, ", "))
		}
		for _, s := range b.core.Gossip.Refusals() {
			err = fmt.Errorf("%w; %s", err, s.Reason())
		}
		if len(others) > 0 {
			err = fmt.Errorf("%w; %s: %w", err, strings.Join(others, ", "), errExpectMismatch)
		}
		return nil, err
	}
	slices.SortFunc(set, func(x, y founder) int { return x.id.Compare(y.id) })
	return set[:b.opts.Expect], nil
}
