//go:build nodesim

package nodesim

import "math/rand/v2"

// A busy key is soon overwritten, which repairs a lost write before anybody reads it. Cold keys change so rarely that
// a wrong state lasts, and every run has them.

const (
	coldFolders = 16
	// maxColdUnknown is the number of unknown outcomes after which a folder is only read. Each one allows more
	// orders, and a delete that may still happen excuses a lost key.
	maxColdUnknown = 2
)

var (
	coldWrites = []string{"put", "put", "put", "create", "delete", "delete", "pop", "txn", "txn", "txn", "txn", "tx", "prune"}
	coldReads  = []string{"get", "gets", "gets", "list", "names", "tree", "read txn"}
)

// startCold fills the cold keys, and then reads them far more often than it writes them.
func (c *callers) startCold() {
	c.cold = newRegisters(c, "c")
	c.cold.padded = true
	for folder := range coldFolders {
		c.cold.step(c.running(), folder, "fill")
	}
	c.loop(3, 300*ms, func() { c.useCold(c.running()) })
}

func (c *callers) useCold(at []*machine) { c.useColdFolder(at, rand.N(coldFolders), 4) }

// useColdFolder makes a call that is a write with a chance of one in n.
func (c *callers) useColdFolder(at []*machine, folder, n int) {
	if oneIn(n) {
		c.writeCold(at, folder)
	} else {
		c.cold.step(at, folder, pick(coldReads...))
	}
}

func (c *callers) writeCold(at []*machine, folder int) {
	if c.cold.unknown[folder] < maxColdUnknown {
		c.cold.step(at, folder, pick(coldWrites...))
	}
}

// keepUsingCold uses the cold keys, if the scenario has any, until stop is called.
func (c *callers) keepUsingCold() (stop func()) {
	if c.cold == nil {
		return func() {}
	}
	return repeating(200*ms, func() {
		// A call can hang in a disk for as long as the disk does.
		c.useCold(c.where(func(m *machine) bool { return !m.disk.readsHang && !m.disk.stalled }))
	})
}
