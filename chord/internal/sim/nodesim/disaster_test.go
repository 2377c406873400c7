//go:build nodesim

package nodesim

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/chord"
	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/internal/testutil/history"
)

// A restore and a forced removal undo acknowledged writes, so the usual workloads do not apply. These scenarios
// write the same value to both keys of a pair.

const pairs, restoredPairs, restoredValue = 20, 10, -1

func pairKey(pair, side int) string { return fmt.Sprintf("p/%d/%d", pair, side) }

// pairWrite is what a caller knows about one of its transactions.
type pairWrite struct {
	pair        int
	began, done time.Duration
	outcome     history.Outcome
}

// startPairs starts the writers, and returns their writes by value.
func (c *callers) startPairs() map[int]pairWrite {
	writes := map[int]pairWrite{}
	c.loop(4, 400*ms, func() {
		value, w := c.unique(), pairWrite{pair: rand.N(pairs), began: c.now()}
		_, w.outcome, _ = c.call(fmt.Sprint("pair ", w.pair, "=", value), func(ctx context.Context, s storage) error {
			return backend.Update(ctx, s, map[string][]byte{pairKey(w.pair, 0): encode(value), pairKey(w.pair, 1): encode(value)})
		})
		w.done = c.now()
		writes[value] = w
	})
	return writes
}

// checkPairs checks that no refused write has taken effect, and that no write is lost that began after the
// operator had finished. It passes each pair's values to check.
func (c *callers) checkPairs(writes map[int]pairWrite, finished time.Duration, check func(pair, a, b int)) {
	c.finally(func() {
		for pair := range pairs {
			a, b := number(c.mustGet(pairKey(pair, 0))), number(c.mustGet(pairKey(pair, 1)))
			if writes[a].outcome == history.Aborted || writes[b].outcome == history.Aborted {
				c.failf("safety", "pair %d has the value of a refused write: %d, %d", pair, a, b)
			}
			for value, w := range writes {
				older := writes[a].done < w.began && writes[a].outcome != history.Indeterminate
				if w.pair == pair && w.began > finished && w.outcome == history.Committed && (a != b || older) {
					c.failf("safety", "pair %d is %d, %d after the write of %d", pair, a, b, value)
				}
			}
			check(pair, a, b)
		}
	})
}

// onlyRestored is a key that nothing but the restore writes.
const onlyRestored = "only/restored"

// awaitRestore starts a watch that the restore must wake, although it ends all cursors of the change feed.
func (c *callers) awaitRestore(m *machine) {
	n, q := m.proc.node, pick(backend.WatchQuery{Key: onlyRestored}, backend.WatchQuery{Prefix: "only/"})
	c.await("progress", callBound, func() (err error) {
		q.After, err = n.Watch(within(callBound), q)
		return err
	})
	woken := false
	go func() {
		n.Watch(context.Background(), q)
		woken = true
	}()
	c.finally(func() {
		if !woken && slices.Contains(c.healthy, m) {
			c.failf("safety", "the watch of %+v at %s has missed the restore", q, m)
		}
	})
}

func restoreScenario(c *callers) {
	c.form(anyLayout(), oneIn(3))
	c.mayHalt = true
	writes := c.startPairs()
	snapshot := func(take func(*backend.Entry) error) (err error) {
		err = take(&backend.Entry{Key: onlyRestored})
		for i := 0; i < 2*restoredPairs && err == nil; i++ {
			err = take(&backend.Entry{Key: pairKey(i/2, i%2), Value: encode(restoredValue)})
		}
		return err
	}
	together(c.running(), c.awaitRestore)
	c.stormDuring(func() {
		var began time.Duration
		c.operate("restore", func(n *chord.Instance) (err error) {
			began = c.now()
			_, _, err = n.RestoreWithRecords(within(30*time.Second), ringadmin.RestoreOptions{Replace: true}, snapshot, nil)
			return err
		})
		c.checkPairs(writes, c.now(), func(pair, a, b int) {
			if a != b || pair < restoredPairs && a == 0 || a > 0 && writes[a].done < began {
				c.failf("safety", "pair %d is %d, %d after the restore", pair, a, b)
			}
		})
		time.Sleep(rand.N(time.Second))
		c.over = true // further writes would hide what the restore has left
	})
}

// forceScenario loses a majority for good, and removes it by force.
func forceScenario(c *callers) {
	c.form(pick("---", "-----", "aabbc"), false)
	placement := c.machines[0].core().State().Placement
	c.mayHalt, c.mayLoseKeys = true, !placement.Configuration().New.FullyReplicated()
	blocks := c.putBlocks(8)
	writes := c.startPairs()
	c.stormDuring(func() {
		var lost []string
		for range c.founders/2 + 1 {
			m := c.claim((*machine).isFounder)
			m.destroy()
			lost = append(lost, m.name)
		}
		c.remove(true, lost...)
		c.checkPairs(writes, c.now(), func(pair, a, b int) {
			if a != 0 && writes[a].pair != pair || b != 0 && writes[b].pair != pair {
				c.failf("safety", "nobody has written %d, %d to pair %d", a, b, pair)
			}
			damaged := slices.Contains(c.namedLost, pairKey(pair, 0)) || slices.Contains(c.namedLost, pairKey(pair, 1))
			if a != b && !c.mayLoseKeys && !damaged {
				c.failf("safety", "the forced removal has split pair %d into %d, %d", pair, a, b)
			}
		})
		c.finally(func() {
			for i, want := range blocks { // all owners had these, so each survivor that owns one must keep it
				survives := slices.ContainsFunc(placement.Owners(blockKey(i)), func(o ring.Member) bool { return !slices.Contains(lost, o.Name) })
				if survives && !slices.Contains(c.namedLost, blockKey(i)) && !bytes.Equal(orEmpty(c.mustGet(blockKey(i))).Value, want) {
					c.failf("safety", "the forced removal has lost %s, which a survivor had", blockKey(i))
				}
			}
		})
	})
}
