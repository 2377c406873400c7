package integration

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/integration/internal/bank"
	"github.com/chord-plugin/chord-plugin/integration/internal/crew"
	"github.com/chord-plugin/chord-plugin/integration/internal/lists"
	"github.com/chord-plugin/chord-plugin/integration/internal/load"
	"github.com/chord-plugin/chord-plugin/internal/harness/cluster"
	"github.com/chord-plugin/chord-plugin/internal/harness/judge"
)

// TestZoneLoss runs nine members in three zones under the bank, list and single-key workloads. It kills one
// zone, and later cuts off another. The other members must serve every kind of operation and carry out ring
// changes meanwhile, and each zone must return without an operator.
func TestZoneLoss(t *testing.T) {
	r := startZoneRing(t, func(c *cluster.Config) { c.Members, c.Founders, c.Zones, c.Proxied = 10, 9, zoneNames, true })
	z := &zoneLoss{ring: r, keys: &spread{r: r}, joiner: r.Members[9]}
	z.keys.rewrite("healthy", r.Founders())
	r.awaitMargin(r.Founders(), 2, true)

	t.Logf("seed %d", seed)
	const think = 500 * time.Millisecond
	money, err := bank.Open(r.ctx, bank.Config{Seed: seed, Think: think}, r.targets(r.Founders()...)...)
	r.must(err)
	defer money.Crew.Stop()
	appends := lists.Start(lists.Config{Seed: seed, Clients: 4, Think: think}, r.targets(r.Founders()...)...)
	defer appends.Crew.Stop()
	single := r.startLightLoad(r.Founders())
	z.transactions = []*crew.Crew{money.Crew, appends.Crew}
	z.awaitTransactions()

	z.killZone("west")
	isolated, cut, healed := z.cutOffZone("north", single)

	history, transfers, appended := single.Stop(), money.Stop(), appends.Stop()
	t.Logf("%v\n%v\n%v", history, transfers, appended)
	requireNoAnswers(t, history, isolated, cut, healed)
	onePerZone := r.Members[:len(zoneNames)]
	r.must(transfers.Judge(r.ctx, r.targets(onePerZone...)...))
	r.must(appended.Judge(r.ctx, r.targets(onePerZone...)...))
	r.checkAt(history, onePerZone)
	r.verify()
}

// zoneLoss is the state of TestZoneLoss.
type zoneLoss struct {
	*ring
	keys         *spread
	joiner       *cluster.Member // joins during the first outage and leaves during the second
	transactions []*crew.Crew    // the workers of the bank and list workloads
}

// killZone kills a zone. While it is down, one of the other members restarts, one of the zone's members is
// removed, and a new member joins.
func (z *zoneLoss) killZone(zone string) {
	dead, survivors := cluster.SplitZone(z.Founders(), zone)
	z.t.Logf("killing zone %s", zone)
	for _, m := range dead {
		z.must(m.Kill())
	}
	z.requireService(z.keys, "killed", survivors)
	z.awaitTransactions()
	z.awaitOutage(zone, survivors)

	z.must(survivors[1].Kill())
	z.must(survivors[1].Restart(z.ctx))
	z.awaitMargin(survivors, 0, false)

	z.eventually("the removal of "+dead[0].Name, func(ctx context.Context) error {
		shape, err := survivors[0].Ring(ctx)
		if err == nil && slices.ContainsFunc(shape.Members, func(m ringadmin.RingMember) bool { return m.Name == dead[0].Name }) {
			_, err = survivors[0].Remove(ctx, ringadmin.RemoveRequest{Names: []string{dead[0].Name}})
		}
		return err
	})
	z.awaitRing(survivors, dead[1:])
	z.must(z.joiner.Start())
	survivors = append(survivors, z.joiner)
	z.awaitRing(survivors, dead[1:])
	z.keys.rewrite("joined", survivors)
	z.awaitTransactions()

	for _, m := range dead {
		z.must(m.Start())
	}
	z.awaitRing(z.Members, nil)
	z.awaitMargin(z.Members, 2, true)
	z.keys.rewrite("restarted", dead)
}

// cutOffZone partitions a zone from the others, and has a member leave meanwhile. It returns the zone's
// members, and the start and end of the partition on the clock of l.
func (z *zoneLoss) cutOffZone(zone string, l *load.Load) (isolated []*cluster.Member, cut, healed time.Duration) {
	isolated, others := cluster.SplitZone(z.Founders(), zone)
	z.t.Logf("cutting off zone %s", zone)
	z.Network.Cut(isolated)
	cut = l.Now()
	z.requireRefusals(isolated[0]) // before gossip has noticed
	// From here on, a transaction in that zone would only keep its worker waiting.
	z.forWorkers(isolated, (*crew.Crew).Rest)
	z.requireService(z.keys, "cut off", others)
	z.awaitTransactions()
	z.awaitOutage(zone, others)
	for _, m := range isolated {
		z.must(z.retry(m.Name+" to report that it has no quorum", func(ctx context.Context) error {
			s, err := m.Status(ctx)
			if err == nil && s.Quorum {
				return fmt.Errorf("it has a quorum with %d of %d members", s.Alive, s.Members)
			}
			return err
		}))
	}

	z.must(z.retry(z.joiner.Name+" to leave", func(ctx context.Context) error {
		if !z.joiner.Running() { // an attempt that timed out has completed
			return nil
		}
		return z.joiner.Leave(ctx)
	}))
	z.awaitRing(others, isolated)
	z.requireRefusals(isolated[1]) // with outdated copies and an outdated configuration

	healed = l.Now()
	z.Network.Heal()
	z.forWorkers(isolated, (*crew.Crew).Wake)
	z.awaitRing(z.Founders(), nil)
	z.awaitMargin(z.Founders(), 2, true)
	z.requireService(z.keys, "healed", isolated)
	z.awaitTransactions()
	return isolated, cut, healed
}

// forWorkers calls do for each of the members, on the workers of the bank and list workloads.
func (z *zoneLoss) forWorkers(members []*cluster.Member, do func(*crew.Crew, string)) {
	for _, c := range z.transactions {
		for _, m := range members {
			do(c, m.Name)
		}
	}
}

// awaitTransactions waits until the bank and list workloads have each committed several more transactions.
func (z *zoneLoss) awaitTransactions() {
	z.t.Helper()
	const more = 3
	var before []int64
	for _, c := range z.transactions {
		before = append(before, c.Commits())
	}
	z.eventually("transactions", func(context.Context) error {
		for i, c := range z.transactions {
			if n := c.Commits() - before[i]; n < more {
				return fmt.Errorf("workload %d has committed %d", i, n)
			}
		}
		return nil
	})
}

// requireRefusals checks that every kind of operation fails at a member that is cut off.
func (r *ring) requireRefusals(m *cluster.Member) {
	r.t.Helper()
	c := r.client(m)
	ctx, cancel := context.WithTimeout(r.ctx, time.Second)
	defer cancel()
	errorOf := func(_ any, err error) error { return err }
	var wg sync.WaitGroup
	for what, call := range map[string]func() error{
		"get":      func() error { return errorOf(c.Get(ctx, spreadKey(0), backend.GetOptions{})) },
		"put":      func() error { return errorOf(c.Put(ctx, "refused/put", nil, backend.PutOptions{})) },
		"list":     func() error { return errorOf(c.List(ctx, backend.ListQuery{Prefix: spreadPrefix})) },
		"txn":      func() error { return backend.Update(ctx, c, map[string][]byte{"refused/1": nil, "refused/2": nil}) },
		"snapshot": func() error { return errorOf(snapshotValues(ctx, c, spreadPrefix)) },
		"session":  func() error { return errorOf(c.CreateSession(ctx, backend.SessionOptions{})) },
	} {
		wg.Go(func() {
			err := call()
			code := backend.CodeOf(err)
			unavailable := crew.Nothing(code) || code == backend.UnknownOutcome || errors.Is(err, context.DeadlineExceeded)
			assert.True(r.t, unavailable, "a %s at %s, which is cut off, returned %v", what, m.Name, err)
		})
	}
	wg.Wait()
}

// requireNoAnswers checks that every operation failed that ran at the members between from and to.
func requireNoAnswers(t *testing.T, history *load.Report, members []*cluster.Member, from, to time.Duration) {
	t.Helper()
	for _, o := range history.Operations {
		at := slices.ContainsFunc(members, func(m *cluster.Member) bool { return m.Name == o.Member })
		if at && from < o.Call && o.Return < to && (o.Outcome == judge.Done || o.Outcome == judge.Refused) {
			t.Errorf("%s answered while it was cut off: %+v", o.Member, o)
		}
	}
}

// TestZoneReaped loses a zone for longer than dead_member_reap_after. The ring must remove its members in
// one change. Both must then rejoin on their own: one that was killed, and one that was only cut off.
func TestZoneReaped(t *testing.T) {
	r := startZoneRing(t, func(c *cluster.Config) {
		c.Members, c.Zones, c.Proxied = 6, zoneNames, true
		c.Args = []string{"-dead-member-reap-after", "3s"}
	})
	keys := &spread{r: r}
	keys.rewrite("healthy", r.Members)
	l := r.startLightLoad(r.Members)
	before := r.awaitRing(r.Members, nil)

	lost, others := cluster.SplitZone(r.Members, "west")
	r.Network.Cut(lost)
	r.must(lost[0].Kill())
	after := r.awaitRing(others, nil)
	require.Equal(t, before.Epoch+2, after.Epoch, "one change takes two epochs")
	r.awaitMargin(others, 1, false)
	keys.rewrite("reaped", others)

	r.Network.Heal()
	r.must(lost[0].Start())
	r.awaitRing(r.Members, nil)
	r.awaitMargin(r.Members, 2, true)
	r.requireService(keys, "returned", lost)
	r.check(l.Stop())
	r.verify()
}
