//go:build nodesim

package nodesim

import (
	"bytes"
	"context"
	crand "crypto/rand"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/objstorage"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
)

// damageScenario flips bits in the tables of running and stopped members. It first damages a different value
// at each member, and then any part of one member's tables, during a storm and perhaps a join.
func damageScenario(c *callers) {
	c.form(pick("--", "---", "---", "---", "abc", "-----"), oneIn(4))
	members := c.members()
	values := c.putBlocks(4 * len(members))
	c.start()
	together(members, func(m *machine) {
		value := values[4*slices.Index(members, m)+1]
		m.damage(func(table []byte) int { return bytes.Index(table, value[2000:2016]) })
	})
	c.storm(writeSteps, func() { time.Sleep(stormTime / 4) })
	c.judgeDisks()

	victim := pick(members...)
	c.storm(writeSteps, func() {
		// With two copies, the repair of a busy key can depend on a vote or a fence that needs the damaged one.
		for i := 0; i < 3 && len(members) > 2; i++ {
			if time.Sleep(rand.N(stormTime / 4)); i == 2 && oneIn(2) {
				c.add(victim.zone).start()
			}
			victim.damage(anyRepairableByte)
		}
	})
	c.stop()
	c.judgeDisks()
	c.requireBlocks(victim, values)
}

func blockKey(i int) string { return fmt.Sprintf("blocks/%02d", i) }

// putBlocks writes n values that each get a block of their own, and waits until all owners have them.
func (c *callers) putBlocks(n int) (values [][]byte) {
	for i := range n {
		value := make([]byte, 5000)
		crand.Read(value)
		c.await("progress", callBound, func() error {
			return errOf(c.machines[0].proc.node.Put(within(callBound), blockKey(i), value, backend.PutOptions{}))
		})
		values = append(values, value)
	}
	time.Sleep(time.Second)
	return values
}

// requireBlocks reads the values of putBlocks.
func (c *callers) requireBlocks(at *machine, values [][]byte) {
	for i, want := range values {
		c.await("safety", callBound, func() error {
			e, err := at.proc.node.Get(within(callBound), blockKey(i), backend.GetOptions{})
			if err == nil && (e == nil || !bytes.Equal(e.Value, want)) {
				c.failf("safety", "%s has changed", blockKey(i))
			}
			return err
		})
	}
}

// anyRepairableByte picks an offset in about half of the tables that a member can repair, often in their metadata.
func anyRepairableByte(table []byte) int {
	if !isRepairable(table) || oneIn(2) {
		return -1
	}
	return len(table) - 1 - rand.N(pick(len(table), min(len(table), 2000)))
}

// flipCells flips a bit among the member's cells.
func (m *machine) flipCells() {
	m.damage(func(table []byte) int {
		if firstTable(table) != cellTable {
			return -1
		}
		return rand.N(len(table) * 3 / 4)
	})
}

// damage flips a bit in each table for which where returns an offset. The member may be stopped for that.
func (m *machine) damage(where func(table []byte) int) {
	m.w.claim(func(o *machine) bool { return o == m })
	m.harmed = true
	m.moveCellsToTables()
	s := m.core().Store
	if s == nil { // it has given up its store
		m.busy = false
		return
	}
	defer m.inject(pick(shutdown, powerLoss, fault{"damage while running", func(*machine) func() { return s.Scrub }}))()
	m.flipBits(where)
}

// moveCellsToTables makes a member flush its memtables.
func (m *machine) moveCellsToTables() {
	if !m.up() || m.core().Store == nil {
		return
	}
	c := m.core()
	for c.Store.Scrub(); c.Store.ScrubReport().Running && c.Context().Err() == nil; {
		time.Sleep(10 * ms)
	}
}

func (m *machine) flipBits(where func(table []byte) int) {
	tables := m.disk.tables()
	for _, path := range slices.Sorted(maps.Keys(tables)) {
		at := where(tables[path])
		if _, err := m.disk.files.Stat(path); at < 0 || err != nil {
			continue
		}
		m.w.logf("FLIP %s: %s at %d of %d", m, path, at, len(tables[path]))
		if f, err := m.disk.files.OpenReadWrite(path, vfs.WriteCategoryUnspecified); err == nil {
			f.WriteAt([]byte{tables[path][at] ^ 1<<rand.N(8)}, int64(at))
			f.Sync()
			f.Close()
		}
	}
}

// tables returns the contents of the disk's tables by path.
func (d *disk) tables() map[string][]byte {
	tables := map[string][]byte{}
	names, _ := d.files.List(dataDir + "/db")
	for _, name := range names {
		if path := dataDir + "/db/" + name; strings.HasSuffix(name, ".sst") {
			if f, err := d.files.Open(path); err == nil {
				tables[path], _ = io.ReadAll(f)
				f.Close()
			}
		}
	}
	return tables
}

// cellTable is the first byte of the rows of cells.
const cellTable = 'c'

// isRepairable reports whether a table holds cells, heads, indexes or the change log.
func isRepairable(table []byte) bool { return strings.ContainsRune("LMcegh", rune(firstTable(table))) }

// firstTable returns the first byte of the first row in a table, or 0 if that cannot be read.
func firstTable(table []byte) byte {
	var file objstorage.MemObj
	file.Write(bytes.Clone(table))
	r, err := sstable.NewReader(context.Background(), &file, pebble.DefaultOptions().MakeReaderOptions())
	if err != nil {
		return 0
	}
	defer r.Close()
	it, err := r.NewIter(sstable.NoTransforms, nil, nil, sstable.AssertNoBlobHandles)
	if err != nil {
		return 0
	}
	defer it.Close()
	if first := it.First(); first != nil {
		return first.K.UserKey[0]
	}
	return 0
}

// judgeDisks requires that all damage gets repaired.
func (w *world) judgeDisks() {
	w.await("progress", recoveryBound, func() error {
		page, err := pick(w.running()...).proc.node.Verify(within(time.Minute), ringadmin.VerifyQuery{})
		if err == nil && len(page.Disks)+len(page.Silent) > 0 {
			err = fmt.Errorf("verify reports %+v, and no answer from %v", page.Disks, page.Silent)
		}
		return err
	})
}
