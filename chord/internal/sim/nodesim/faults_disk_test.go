//go:build nodesim

package nodesim

import (
	"bytes"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
)

// These faults can cost a member its data.
var (
	flippedBit = harming("flipped bit", func(m *machine) func() {
		m.flipBits(anyRepairableByte)
		return m.scrub
	})
	badSector = harming("bad sector", func(m *machine) func() {
		m.spoilSector()
		return m.scrub
	})
	readErrors = harming("read errors", failReads)
)

// sharedReadErrors is the failure of storage that all members share. No byte is damaged.
var sharedReadErrors = fault{"read errors at all members", func(m *machine) func() {
	var heals []func()
	for _, o := range append(m.w.idle(), m) {
		if !o.client {
			o.moveCellsToTables()
			heals = append(heals, failReads(o))
		}
	}
	return func() {
		for _, heal := range heals {
			heal()
		}
	}
}}

// diskFaults are those that a storm may inject.
var diskFaults = []fault{flippedBit, flippedBit, badSector, badSector, readErrors, spreading(sharedReadErrors)}

// harming returns a fault that spares a machine whose data the ring may need.
func harming(name string, begin func(*machine) (heal func())) fault {
	return fault{name, func(m *machine) func() {
		if !m.mayBeHarmed() {
			m.w.logf("%s is spared", m)
			return func() {}
		}
		m.harmed = true
		m.moveCellsToTables()
		return begin(m)
	}}
}

// mayBeHarmed reports whether the machine has a store, and the ring has redundancy.
func (m *machine) mayBeHarmed() bool {
	return !m.client && m.core().Store != nil && len(m.w.members()) >= 3
}

// failReads fails all reads of tables until heal is called.
func failReads(m *machine) (heal func()) {
	m.disk.readFaults++
	m.scrub()
	return func() { m.disk.readFaults = max(m.disk.readFaults-1, 0) } // The machine may have a new disk.
}

// scrub has a member read its tables, if it has a store.
func (m *machine) scrub() {
	if m.up() && m.core().Store != nil {
		m.core().Store.Scrub()
	}
}

// spoilSector makes one byte of a table of cells unreadable, for as long as that file exists.
func (m *machine) spoilSector() {
	tables := m.disk.tables()
	for _, path := range slices.Sorted(maps.Keys(tables)) {
		if firstTable(tables[path]) == cellTable {
			m.disk.badSector = sector{path, rand.Int64N(int64(len(tables[path])) * 3 / 4)}
			m.w.logf("SECTOR %s: %v", m, m.disk.badSector)
		}
	}
}

// doubleDamageScenario damages more than one member, or one beside a member that is lost. Every key keeps an intact copy.
func doubleDamageScenario(c *callers) {
	c.form("---", false)
	c.keepsCopies = true
	values := c.putBlocks(12)
	first, second, intact := c.machines[0], c.machines[1], c.machines[2]
	hit := func(i int) func([]byte) int {
		return func(table []byte) int { return bytes.Index(table, values[i][2000:2016]) }
	}
	switch kind := pick("sectors", "overlap", "replacement", "forced removal"); kind {
	case "sectors":
		for i, m := range []*machine{first, second} {
			m.moveCellsToTables()
			for path, table := range m.disk.tables() {
				if at := hit(1 + 9*i)(table); at >= 0 {
					m.disk.badSector = sector{path, int64(at)}
				}
			}
		}
		_, err := intact.proc.node.Verify(within(time.Minute), ringadmin.VerifyQuery{})
		c.logf("OPERATOR verify with two bad sectors: %v", err)
	case "overlap": // one block gets the first and the last key, so its hole includes the other member's
		together(c.machines, (*machine).moveCellsToTables)
		for _, i := range []int{0, len(values) - 1} {
			values[i] = values[i][1900:2100]
			c.await("progress", callBound, func() error {
				return errOf(intact.proc.node.Put(within(callBound), blockKey(i), values[i], backend.PutOptions{}))
			})
		}
		time.Sleep(time.Second)
		first.moveCellsToTables()
		heal := intact.inject(blackout)
		first.flipBits(func(table []byte) int { return bytes.Index(table, values[0][100:116]) })
		second.flipBits(hit(5))
		heal()
		c.judgeDisks()
	default:
		first.destroy()
		second.damage(hit(5))
		if kind == "replacement" {
			first.disk, first.founder, first.gone = newDisk(), false, false
			first.start()
		} else {
			c.remove(true, first.name)
		}
	}
	c.finally(func() { c.requireBlocks(pick(c.healthy...), values) })
}
