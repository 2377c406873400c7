//go:build nodesim

package nodesim

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// costBound is how long after its recovery a node in a ring of three may still take more round trips than documented.
const costBound = 2 * time.Minute

// The columns of the table of round trips.
const (
	ofThree = iota
	inPair
	aloneInZone
	ofSeven
	clientBeside
	clientFar
	columns
)

// costTable has the round trips of each operation and column, with all members up and with one down.
type costTable map[string][columns][2]int

// readCostTable reads the table that integration/bench/results.md publishes.
func readCostTable(t *testing.T) costTable {
	page, err := os.ReadFile("../../../../integration/bench/results.md")
	if err != nil {
		t.Fatal(err)
	}
	table := costTable{}
	for line := range strings.Lines(string(page)) {
		if cells := strings.Split(strings.Trim(line, "| \n"), " | "); len(cells) == 1+columns {
			var row [columns][2]int
			for i := range row {
				if n, _ := fmt.Sscanf(cells[1+i], "%d (%d)", &row[i][0], &row[i][1]); n == 1 {
					row[i][1] = row[i][0]
				}
			}
			table[cells[0]] = row
		}
	}
	return table
}

// limit returns the round trips that an operation may take at m. A ring that the table does not have gets the
// figures of the closest one that is no cheaper.
func (table costTable) limit(operation string, m *machine, conf *ring.Configuration) int {
	members, down, neighbors := m.w.members(), 0, 0
	sizes := map[string]int{}
	for _, o := range members {
		if sizes[cmp.Or(o.zone, o.name)]++; !o.up() {
			down = 1
		} else if o != m && o.zone != "" && o.zone == m.zone {
			neighbors++
		}
	}
	row, member, layout := table[operation], slices.Contains(members, m), fmt.Sprint(slices.Sorted(maps.Values(sizes)))
	voted := operation == "transaction of 2 keys" || operation == "put that checks a lock"
	switch full := conf.New.FullyReplicated(); {
	case member && full && layout == "[1 1 1]":
		return row[ofThree][down]
	case member && full && layout == "[1 2 2]" && neighbors > 0:
		return row[inPair][down]
	case member && full:
		return row[aloneInZone][down]
	case member && layout == "[2 2 3]" && down == 0:
		return row[ofSeven][down]
	case voted && (member || full && neighbors == 0):
		return row[aloneInZone][down] + 1 // a member fetches the cells that it lacks, and a client forwards
	case voted && full:
		return row[aloneInZone][down]
	case voted:
		return row[aloneInZone][down] + 2
	case layout == "[1 1 1]" && neighbors > 0:
		return row[clientBeside][down]
	case layout == "[1 1 1]", operation == "get":
		return row[clientFar][down]
	}
	return (row[clientFar][down]*3 + 1) / 2 // with five copies, a forwarded write takes three instead of two
}

// judgeCost requires that each of the nodes gets back to the documented round trips. With fast disks and
// without jitter, the latency of a call counts them.
func (w *world) judgeCost(table costTable, nodes []*machine) {
	defer with(&w.exact, true)()
	defer with(&w.sync, w.far/100)()
	session, release := w.holdLock(nodes[0])
	defer release()
	// An owner that has missed the lock refuses each vote until anti-entropy repairs it, which is rarer in a larger ring.
	partners := max(len(w.members())-1, 2)
	bound := costBound * time.Duration(partners) / 2
	for _, m := range nodes {
		w.await("cost", bound, func() error { return m.measureCosts(table, session) })
	}
}

func (m *machine) measureCosts(table costTable, session string) error {
	w, n, ctx, conf := m.w, m.proc.node, within(callBound), m.w.configuration()
	key := fmt.Sprintf("cost/%d/", rand.Uint32())
	put := func() error { return errOf(n.Put(ctx, key, nil, backend.PutOptions{})) }
	list := func() error { return errOf(readPrefix(ctx, n, key, "list")) }
	operations := []struct {
		name string
		run  func() error
	}{
		{"get", func() error { return errOf(n.Get(ctx, key, backend.GetOptions{})) }},
		{"put of a new key", put},
		{"put of a key that the node just wrote", put},
		{"first listing of a prefix", list},
		{"first listing of a prefix", list}, // a node caches the answers only once a query is repeated
		{"repeated listing", list},
		{"delete", func() error { return n.Delete(ctx, key, backend.DeleteOptions{}) }},
		{"transaction of 2 keys", func() error { return setBoth(ctx, n, key+"txn", nil) }},
		{"put that checks a lock", func() error { return checkedPut(ctx, n, key+"checked", session) }},
	}
	for _, op := range operations {
		time.Sleep(3 * w.far) // the previous write reaches all owners
		began := w.now()
		err := op.run()
		trips, limit := float64(w.now()-began)/float64(2*w.far), table.limit(op.name, m, conf)
		if w.logf("cost of %s at %s: %.2f of %d", op.name, m, trips, limit); err != nil || trips > float64(limit)+0.4 {
			return errors.Join(fmt.Errorf("%s at %s takes %.1f round trips instead of %d", op.name, m, trips, limit), err)
		}
	}
	return nil
}
