package integration

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	placing "github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/internal/harness/cluster"
	"github.com/chord-plugin/chord-plugin/internal/harness/process"
)

// Tests of ring changes copy a few megabytes at a limited rate, which leaves a few seconds to inject a
// fault.
const (
	heavyKeys = 1000
	heavySize = 8 << 10
	slowSync  = "1MiB"
)

// fastSync lifts the limit on the copy rate when a member is restarted.
var fastSync = []string{"-sync-rate", "1GiB"}

// withSlowSync configures six members, of which n bootstrap the ring, and limits the copy rate.
func withSlowSync(n int, more ...func(*cluster.Config)) []func(*cluster.Config) {
	return append(more, func(c *cluster.Config) {
		c.Members, c.Founders = 6, n
		c.Args = append(c.Args, "-sync-rate", slowSync)
	})
}

// fill writes n keys with values of the given size, and returns the keys.
func (r *ring) fill(n, size int) []string {
	r.t.Helper()
	const writers = 8
	keys := make([]string, n)
	targets := r.targets(r.Founders()...)
	errs := make([]error, writers)
	var wg sync.WaitGroup
	for w := range writers {
		wg.Go(func() {
			for i := w; i < n && errs[w] == nil; i += writers {
				keys[i] = fmt.Sprintf("filled/%05d", i)
				_, errs[w] = targets[i%len(targets)].Backend.Put(r.ctx, keys[i], filled(keys[i], size), backend.PutOptions{})
			}
		})
	}
	wg.Wait()
	r.must(errors.Join(errs...))
	return keys
}

func filled(key string, size int) []byte {
	return bytes.Repeat([]byte(key), size/len(key)+1)[:size]
}

// requireFilled checks that a member returns the values that fill wrote.
func (r *ring) requireFilled(keys []string, size int, m *cluster.Member) {
	r.t.Helper()
	api := r.targets(m)[0].Backend
	for _, key := range keys {
		e, err := api.Get(r.ctx, key, backend.GetOptions{})
		r.must(err)
		require.NotNil(r.t, e, "%s is lost at %s", key, m.Name)
		require.Equal(r.t, filled(key, size), e.Value, key)
	}
}

// awaitFinal waits until the members use one final configuration that consists of exactly them.
func (r *ring) awaitFinal(members ...*cluster.Member) *ringadmin.Ring {
	r.t.Helper()
	start := time.Now()
	shape, err := cluster.WaitRing(r.ctx, members, nil)
	r.must(err)
	r.t.Logf("epoch %d is final for %d members after %d ms", shape.Epoch, len(shape.Members), time.Since(start).Milliseconds())
	return shape
}

// verify waits until all replicas are in sync.
func (r *ring) verify() {
	r.t.Helper()
	r.must(process.Wait(r.ctx, "all replicas to be in sync", func(ctx context.Context) error {
		page, err := r.Members[0].Verify(ctx, false)
		switch {
		case err != nil:
			return err
		case len(page.Silent) > 0 || len(page.Problems) > 0:
			return fmt.Errorf("%d of %d keys are out of sync; %v did not answer", len(page.Problems), page.Keys, page.Silent)
		}
		return nil
	}))
}

func (r *ring) idOf(m *cluster.Member) string {
	r.t.Helper()
	s, err := m.Status(r.ctx)
	r.must(err)
	return s.ID
}

// startAndAwaitPartialCopy starts a member and waits until it has copied some, but not all, of its keys.
func (r *ring) startAndAwaitPartialCopy(joiner *cluster.Member) {
	r.t.Helper()
	r.must(joiner.Start())
	r.must(process.Wait(r.ctx, joiner.Name+" to start copying", func(ctx context.Context) error {
		shape, err := r.Members[0].Ring(ctx)
		if err != nil {
			return err
		}
		for _, m := range shape.Members {
			if m.Name == joiner.Name && m.Sync != nil && m.Sync.Keys > 0 {
				require.False(r.t, m.Synced, "the copy has already finished")
				return nil
			}
		}
		return errors.New("no keys copied yet")
	}))
}

// TestJoinerDiesInSync kills a joining member while it copies. The ring must abort the change without
// disturbing the other members, and the member must join when it is restarted.
func TestJoinerDiesInSync(t *testing.T) {
	r := startRing(t, withSlowSync(3)...)
	keys := r.fill(heavyKeys, heavySize)
	l := r.startLoad()
	joiner := r.Members[3]
	r.startAndAwaitPartialCopy(joiner)
	killed := l.Now()
	r.must(joiner.Kill())
	r.awaitFinal(r.Founders()...)
	back := l.Now()
	t.Logf("the change was aborted %d ms after the joiner died", (back - killed).Milliseconds())

	joiner.ExtraArgs = fastSync
	r.must(joiner.Start())
	r.awaitFinal(r.Members[:4]...)
	report := l.Stop()
	r.requireWrites(report, killed, back, r.Founders()...)
	r.checkAt(report, r.Members[:4])
	r.requireFilled(keys, heavySize, joiner)
	r.verify()
}

// TestConfigPrimaryDies kills the primary of the configuration register in the middle of a ring change.
// Another member must complete the change.
func TestConfigPrimaryDies(t *testing.T) {
	r := startRing(t, withSlowSync(5)...)
	keys := r.fill(heavyKeys, heavySize)
	l := r.startLoad()
	joiner := r.Members[5]
	r.startAndAwaitPartialCopy(joiner)
	shape, err := r.Members[0].Ring(r.ctx)
	r.must(err)
	conf := &placing.Configuration{RingID: placing.RingID(shape.RingID), Epoch: shape.Epoch, Level: placing.Level}
	conf.New.Replicas = shape.Replicas
	for _, m := range shape.Members {
		id, err := placing.ParseID(m.ID)
		r.must(err)
		conf.New.Members = append(conf.New.Members, placing.Member{ID: id, Name: m.Name, Addr: m.Addr, Tokens: m.Tokens})
	}
	conf.Sort()
	// If the primary is the joiner itself, take the next owner.
	var primary *cluster.Member
	for _, owner := range placing.NewPlacement(conf).Owners("\x00ring") {
		if owner.Name != joiner.Name {
			primary = r.Members[owner.Name[0]-'a']
			break
		}
	}
	killed := l.Now()
	r.must(primary.Kill())
	var living []*cluster.Member
	for _, m := range r.Members {
		if m != primary {
			living = append(living, m)
		}
	}
	_, err = cluster.WaitRing(r.ctx, living, []*cluster.Member{primary})
	r.must(err)
	over := l.Now()
	t.Logf("killed %s; the change ended %d ms later", primary.Name, (over - killed).Milliseconds())
	r.must(primary.Start())
	r.awaitFinal(r.Members...)
	report := l.Stop()
	for _, m := range living {
		if m != joiner {
			r.requireWrites(report, killed, over, m)
		}
	}
	r.checkAt(report, r.Members)
	r.requireFilled(keys, heavySize, joiner)
	r.verify()
}

// TestChangeWithFaults requests ring changes while members are down. With as many failures as the ring
// tolerates, a change completes. With one more, it waits, reports which members it is waiting for, and
// completes when one of them returns.
func TestChangeWithFaults(t *testing.T) {
	r := startRing(t, func(c *cluster.Config) { c.Members, c.Founders = 7, 5 })
	keys := r.fill(100, 100)
	a, b, c, d, e, f, g := r.Members[0], r.Members[1], r.Members[2], r.Members[3], r.Members[4], r.Members[5], r.Members[6]
	r.must(d.Kill())
	r.must(e.Kill())
	r.must(f.Start())
	_, err := cluster.WaitRing(r.ctx, []*cluster.Member{a, b, c, f}, []*cluster.Member{d, e})
	r.must(err)
	r.requireFilled(keys, 100, f)

	// The ring has six members, three of them down.
	r.must(c.Kill())
	r.must(g.Start())
	r.must(process.Wait(r.ctx, "the ring to report which members it is waiting for", func(ctx context.Context) error {
		shape, err := a.Ring(ctx)
		if err != nil {
			return err
		}
		for _, dead := range []*cluster.Member{c, d, e} {
			if !strings.Contains(shape.Change, dead.Name) {
				return fmt.Errorf("the status %q does not mention %s", shape.Change, dead.Name)
			}
		}
		t.Logf("status: %s", shape.Change)
		return nil
	}))
	r.must(e.Start())
	_, err = cluster.WaitRing(r.ctx, []*cluster.Member{a, b, e, f, g}, []*cluster.Member{c, d})
	r.must(err)
	r.must(c.Start())
	r.must(d.Start())
	r.awaitFinal(r.Members...)
	r.requireFilled(keys, 100, g)
	r.verify()
}

// TestStaleDataDirectory restarts a member from an old copy of its data directory. The ring must detect
// this, and must not lose the writes that the member has acknowledged since the copy.
func TestStaleDataDirectory(t *testing.T) {
	t.Parallel()
	r := startRing(t, func(c *cluster.Config) { c.Members, c.Founders = 3, 3 })
	r.fill(50, 100)
	m := r.Members[2]
	backup := t.TempDir()
	r.must(m.Stop())
	r.must(os.CopyFS(backup, os.DirFS(m.DataDir)))
	r.must(m.Restart(r.ctx))

	// Only the second and third members acknowledge these writes.
	r.must(r.Members[0].Kill())
	api := r.targets(r.Members[1])[0].Backend
	for i := range 20 {
		_, err := api.Put(r.ctx, fmt.Sprintf("since/%d", i), []byte("new"), backend.PutOptions{})
		r.must(err)
	}
	r.must(m.Stop())
	r.must(m.Wipe())
	r.must(os.CopyFS(m.DataDir, os.DirFS(backup)))
	r.must(r.Members[0].Restart(r.ctx))
	before := r.idOf(r.Members[0])
	r.must(m.Start())
	select {
	case <-m.Done():
	case <-time.After(10 * time.Second):
	}
	t.Logf("process running: %v; log:\n%s", m.Running(), m.Tail(3))
	require.True(t, m.Said("it was restored from a backup or copied"), m.Tail(20))
	require.Equal(t, before, r.idOf(r.Members[0]))

	// Follow the documented recovery: empty the directory and restart the member.
	if m.Running() {
		r.must(m.Kill())
	}
	r.must(m.Wipe())
	r.must(m.Start())
	r.awaitFinal(r.Members...)
	r.verify()
	r.must(r.Members[1].Kill())
	for _, at := range []*cluster.Member{r.Members[0], m} {
		api := r.targets(at)[0].Backend
		for i := range 20 {
			e, err := api.Get(r.ctx, fmt.Sprintf("since/%d", i), backend.GetOptions{})
			r.must(err)
			require.NotNil(t, e, "since/%d is lost at %s", i, at.Name)
		}
	}
}

// TestTwoRingsMeet restarts a member of one ring with the seeds of another. The two rings must reject each
// other and continue unchanged.
func TestTwoRingsMeet(t *testing.T) {
	t.Parallel()
	threeMembers := func(c *cluster.Config) { c.Members, c.Founders = 3, 3 }
	one, other := startRing(t, threeMembers), startRing(t, threeMembers, func(c *cluster.Config) { c.Args = []string{"-replicas", "3"} })
	shapes := [2]*ringadmin.Ring{one.awaitFinal(one.Members...), other.awaitFinal(other.Members...)}
	require.NotEqual(t, shapes[0].RingID, shapes[1].RingID)
	for i, r := range []*ring{one, other} {
		_, err := r.targets()[0].Backend.Put(r.ctx, "whose", []byte(shapes[i].RingID), backend.PutOptions{})
		r.must(err)
	}
	m := one.Members[2]
	one.must(m.Stop())
	m.ExtraArgs = []string{"-seeds", strings.Join(append(one.Seeds(), other.Seeds()...), ",")}
	one.must(m.Restart(one.ctx))
	one.must(process.Wait(one.ctx, "a member to log that it rejected the other ring", func(context.Context) error {
		for _, m := range append(append([]*cluster.Member{}, one.Members...), other.Members...) {
			if m.Said("refused") && (m.Said(shapes[0].RingID) && m.Said(shapes[1].RingID)) {
				return nil
			}
		}
		return errors.New("not logged yet")
	}))
	time.Sleep(2 * time.Second) // a member that saw a name conflict with the other ring would stop within this time
	for i, r := range []*ring{one, other} {
		shape := r.awaitFinal(r.Members...)
		require.Equal(t, shapes[i].RingID, shape.RingID)
		require.Equal(t, shapes[i].Epoch, shape.Epoch)
		for _, target := range r.targets() {
			e, err := target.Backend.Get(r.ctx, "whose", backend.GetOptions{})
			r.must(err)
			require.Equal(t, shapes[i].RingID, string(e.Value), target.Name)
		}
		members, err := r.targets()[0].Backend.(ringadmin.Admin).Members(r.ctx)
		r.must(err)
		require.Len(t, members, 3, "gossip merged the two rings")
	}
}

// TestForcedRemoval loses three of five members permanently. The ring reports what may be lost, continues
// with two members once that is confirmed, and grows again.
func TestForcedRemoval(t *testing.T) {
	t.Parallel()
	r := startRing(t, func(c *cluster.Config) { c.Members, c.Founders = 6, 5 })
	keys := r.fill(200, 100)
	r.verify()
	stay, gone := r.Members[:2], r.Members[2:5]
	var names []string
	for _, m := range gone {
		r.must(m.Kill())
		r.must(m.Wipe())
		names = append(names, m.Name)
	}
	a := stay[0]
	r.must(a.WaitDown(r.ctx, gone...))
	_, err := a.Remove(r.ctx, ringadmin.RemoveRequest{Names: names})
	require.ErrorIs(t, err, backend.ErrNoQuorum)
	t.Logf("without force: %v", err)
	preview, err := a.Remove(r.ctx, ringadmin.RemoveRequest{Names: names, Force: true})
	r.must(err)
	t.Logf("with force: %+v", preview)
	require.Zero(t, preview.Epoch, "the removal ran without confirmation")
	require.InDelta(t, 1, preview.AtRisk, 1e-9, "every key has lost a majority of its replicas")
	require.Equal(t, []string{"a", "b"}, preview.Survivors)
	start := time.Now()
	report, err := a.Remove(r.ctx, ringadmin.RemoveRequest{Names: names, Force: true, Confirm: true})
	r.must(err)
	require.NotZero(t, report.Epoch)
	r.awaitFinal(stay...)
	t.Logf("serving again %d ms after the forced removal", time.Since(start).Milliseconds())
	for _, m := range stay {
		r.requireFilled(keys, 100, m)
	}
	r.must(r.Members[5].Start())
	for _, m := range gone {
		r.must(m.Start())
	}
	r.awaitFinal(r.Members...)
	r.requireFilled(keys, 100, r.Members[5])
	r.verify()
}

// TestForcedRemovalWithoutAMemberThatMissedAChange has a survivor that was frozen during ring changes, and
// only dead members hold the configurations that it missed. The removal must report this before it changes
// anything.
func TestForcedRemovalWithoutAMemberThatMissedAChange(t *testing.T) {
	t.Parallel()
	r := startRing(t, func(c *cluster.Config) { c.Founders = 4 })
	keys := r.fill(100, 100)
	a, b, slept, left, joined := r.Members[0], r.Members[1], r.Members[2], r.Members[3], r.Members[4]
	r.must(slept.Freeze())
	r.must(left.Leave(r.ctx))
	r.must(joined.Start())
	_, err := cluster.WaitRing(r.ctx, []*cluster.Member{a, b, joined}, []*cluster.Member{slept})
	r.must(err)
	r.must(a.Kill())
	r.must(b.Kill())
	r.must(slept.Thaw())
	r.must(joined.WaitDown(r.ctx, a, b))
	dead := ringadmin.RemoveRequest{Names: []string{"a", "b"}, Force: true, Confirm: true}
	_, err = joined.Remove(r.ctx, dead)
	require.ErrorContains(t, err, "c missed ring changes that this member does not have either")
	before, err := joined.Status(r.ctx)
	r.must(err)
	require.False(t, before.Halted)

	r.must(slept.Stop())
	r.must(joined.WaitAlive(r.ctx, 1))
	dead.Names = append(dead.Names, "c")
	_, err = joined.Remove(r.ctx, dead)
	r.must(err)
	r.awaitFinal(joined)
	r.requireFilled(keys, 100, joined)
}
