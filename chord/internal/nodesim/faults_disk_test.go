//go:build nodesim

package nodesim

import (
	"bytes"
	"flag"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
)

var openFaults = flag.Bool("open-faults", false, "also inject the faults from which a ring does not yet recover by itself")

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

// diskFaults returns those that a storm may inject.
func diskFaults() []fault {
	if *openFaults {
		return []fault{flippedBit, flippedBit, badSector, badSector, readErrors, spreading(sharedReadErrors)}
	}
	return []fault{flippedBit, flippedBit, badSector, readErrors}
}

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

// mayBeHarmed reports whether the ring would recover if the member lost its data.
func (m *machine) mayBeHarmed() bool {
	w := m.w
	if m.client || m.core().Store == nil || len(w.members()) < 3 {
		return false
	}
	if *openFaults {
		return true
	}
	alreadyHarmed := w.where(func(o *machine) bool { return o.harmed && o != m })
	return len(alreadyHarmed) == 0 && !w.losesMembers && w.reap == 0
}

// failReads fails all reads of tables until heal is called. A supervisor then restarts the member if it has exited.
func failReads(m *machine) (heal func()) {
	p := m.proc
	p.mayExit = true
	repair := with(&m.disk.readsFail, true)
	m.scrub()
	return func() {
		repair()
		if p.dead && m.proc == p && !m.gone {
			m.start()
		}
	}
}

// scrub has a member read its tables, if it has a store.
func (m *machine) scrub() {
	if s := m.core().Store; s != nil {
		s.Scrub()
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

// beyondRepairScenario damages more than one member, or one beside a member that is lost. Every key keeps an intact copy.
func beyondRepairScenario(c *callers) {
	c.form("---", false)
	values := c.putBlocks(12)
	first, second, intact := c.machines[0], c.machines[1], c.machines[2]
	hit := func(i int) func([]byte) int {
		return func(table []byte) int { return bytes.Index(table, values[i][2000:2016]) }
	}
	switch kind := pick("sectors", "replacement", "forced removal"); kind {
	case "sectors":
		for i, m := range []*machine{first, second} {
			m.moveCellsToTables()
			for path, table := range m.disk.tables() {
				if at := hit(1 + 9*i)(table); at >= 0 {
					m.disk.badSector = sector{path, int64(at)}
				}
			}
		}
		_, err := intact.proc.node.Verify(within(time.Minute), backend.VerifyQuery{})
		c.logf("OPERATOR verify with two bad sectors: %v", err)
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
	c.finally(func() { c.requireBlocks(intact, values) })
}
