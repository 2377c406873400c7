//go:build nodesim

package nodesim

import (
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/store"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// minorities returns the largest sets of members that the ring can do without, in random order.
func (w *world) minorities() (largest [][]*machine) {
	conf, members := w.configuration(), w.members()
	for set := range 1 << len(members) {
		var some []*machine
		for i, m := range members {
			if set>>i&1 == 1 {
				some = append(some, m)
			}
		}
		switch {
		case !covers(conf, w.others(some...)):
		case len(largest) == 0, len(some) > len(largest[0]):
			largest = [][]*machine{some}
		case len(some) == len(largest[0]):
			largest = append(largest, some)
		}
	}
	rand.Shuffle(len(largest), func(i, j int) { largest[i], largest[j] = largest[j], largest[i] })
	return largest
}

// covers reports whether the machines are a quorum of every key.
func covers(conf *ring.Configuration, machines []*machine) bool {
	return conf != nil && conf.Covers(func(member ring.Member) bool {
		return slices.ContainsFunc(machines, func(m *machine) bool { return m.name == member.Name })
	})
}

// judgeMajorities reads all keys of the workloads through each bare majority, where no third copy can hide a wrong
// one, and then checks their histories.
func (c *callers) judgeMajorities() {
	for _, away := range c.minorities() {
		c.awaitTokens()
		c.logf("AWAY %v", away)
		heal := c.isolate(meshPort, away...)
		c.healthy = c.others(away...)
		for _, a := range c.audits {
			a.read()
		}
		heal()
		for _, m := range away {
			c.await("progress", time.Minute, m.serves)
		}
	}
	for _, a := range c.audits {
		a.check()
	}
}

// A fingerprint is what a head has in common with its cell, and a cell with the copies of the same ballot.
type fingerprint struct {
	accepted, write register.Ballot
	live            bool
	// data is the checksum of the value, and 0 in a head.
	data uint32
}

// fingerprints reads a member's cells or heads.
func (m *machine) fingerprints(heads bool) (map[string]fingerprint, error) {
	all := map[string]fingerprint{}
	_, err := m.core().Store.Skim(within(callBound), store.SkimOptions{Internal: true, Heads: heads}, func(row *store.Row) error {
		cell, err := row.Cell()
		f := fingerprint{accepted: cell.Accepted, write: cell.Value.Write(), live: cell.Value.Live}
		if !heads {
			f.data = crc32.ChecksumIEEE(cell.Value.Data)
		}
		all[string(row.Key)] = f
		return err
	})
	return all, err
}

// judgeStores requires that each member's heads agree with its cells, and that a ballot has one value everywhere.
func (w *world) judgeStores() {
	type vote struct {
		key    string
		ballot register.Ballot
	}
	values := map[vote]fingerprint{}
	for _, m := range w.members() {
		var cells map[string]fingerprint
		w.await("safety", callBound, func() (err error) { // a key can change between the two scans
			cells, err = m.compareHeads()
			return err
		})
		for key, cell := range cells {
			other, seen := values[vote{key, cell.accepted}]
			if seen && other != cell {
				w.failf("safety", "%q is %+v at %s, and %+v at another member", key, cell, m, other)
			}
			values[vote{key, cell.accepted}] = cell
		}
	}
}

func (m *machine) compareHeads() (cells map[string]fingerprint, err error) {
	if !m.up() || m.core().Store == nil {
		return nil, fmt.Errorf("%s has no open store", m)
	}
	if cells, err = m.fingerprints(false); err != nil {
		return nil, err
	}
	heads, err := m.fingerprints(true)
	if err != nil {
		return nil, err
	}
	for _, table := range []map[string]fingerprint{cells, heads} {
		for key := range table {
			cell := cells[key]
			cell.data = 0
			if heads[key] != cell {
				return nil, fmt.Errorf("at %s, %q has the cell %+v and the head %+v", m, key, cell, heads[key])
			}
		}
	}
	return cells, nil
}
