//go:build nodesim

package invariant

import (
	"fmt"
	"hash/crc32"
	"slices"
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// This file keeps the values that each key has had, and requires that the chosen ones form one lineage.

// A history has all cells of one key.
type history struct {
	key string
	// absent stands for a missing cell.
	absent   *version
	versions map[register.Ballot]*version
	// stored and chosen are sorted by ballot. A value counts as chosen once a node has acted on that.
	stored, chosen []*version
	// applied has the stamps of the chosen operations, and refused those that must never be chosen, with the reason.
	applied map[register.OpID]register.Ballot
	refused map[register.OpID]string
	// collected is the highest ballot of a tombstone that an owner has dropped.
	collected register.Ballot
	owners    map[uint64]owners // by epoch
}

// A version is the value of a key at one ballot.
type version struct {
	key    string
	ballot register.Ballot
	// value shares its data with the node, which never modifies it.
	value register.Value
	sum   uint32
	born  time.Time
	// holders are the members at which it is or was durable.
	holders nodeSet
	// unsynced are the holders that crashed while they wrote it, and so may never have had it.
	unsynced nodeSet
	// storedIn and chosenIn are the epochs in which it was first stored and first known to be chosen, or 0.
	storedIn, chosenIn uint64
}

func (v *version) String() string { return fmt.Sprintf("%q at %v", v.key, v.ballot) }

func (m *Monitor) history(key string) *history {
	if m.keys[key] == nil {
		absent := &version{key: key}
		m.keys[key] = &history{
			key:      key,
			absent:   absent,
			versions: map[register.Ballot]*version{{}: absent},
			applied:  map[register.OpID]register.Ballot{},
			refused:  map[register.OpID]string{},
			owners:   map[uint64]owners{},
		}
	}
	return m.keys[key]
}

// current returns the newest chosen version, or nil if there is none or it has been collected.
func (h *history) current() *version {
	if n := len(h.chosen); n > 0 && h.collected.Less(h.chosen[n-1].ballot) {
		return h.chosen[n-1]
	}
	return nil
}

// below returns how many of the sorted versions have a lower ballot than v.
func below(versions []*version, v *version) int {
	i, _ := slices.BinarySearchFunc(versions, v, func(a, b *version) int { return a.ballot.Compare(b.ballot) })
	return i
}

// checksum covers all that the copies of a cell have in common. Each owner removes tags in its own time.
func (m *Monitor) checksum(cell register.Cell) uint32 {
	data := cell.Value.Data
	cell.Value.Data, cell.Value.Tags, cell.Value.Undo, cell.Value.WasTagged = nil, nil, nil, false
	m.buffer = register.AppendCell(m.buffer[:0], &cell)
	return crc32.Update(crc32.ChecksumIEEE(m.buffer), crc32.IEEETable, data)
}

func (m *Monitor) knownVersion(at fmt.Stringer, key string, ballot register.Ballot) *version {
	v := m.history(key).versions[ballot]
	if v == nil {
		m.failf("%s has %q at %v, which no member has accepted", at, key, ballot)
	}
	return v
}

// requireValue requires that a ballot has one value everywhere.
func (m *Monitor) requireValue(at fmt.Stringer, key string, cell *register.Cell) {
	if v := m.knownVersion(at, key, cell.Accepted); !cell.IsZero() && v.sum != m.checksum(*cell) && !m.isVoided(v, cell) {
		m.failf("%s has a second value for %v", at, v)
	}
}

// isVoided reports whether cell is the tombstone into which a later clearing configuration has turned v.
func (m *Monitor) isVoided(v *version, cell *register.Cell) bool {
	voided := register.Cell{Accepted: v.ballot, Value: register.Value{Lineage: v.value.Lineage}}
	if strings.HasPrefix(v.key, "\x00") || m.checksum(*cell) != m.checksum(voided) {
		return false
	}
	for number, e := range m.epochs {
		if number >= v.storedIn && e.conf.Clearing() {
			return true
		}
	}
	return false
}

// addVersion records a cell, unless it is known.
func (m *Monitor) addVersion(at fmt.Stringer, key string, cell *register.Cell) *version {
	h := m.history(key)
	if v := h.versions[cell.Accepted]; v != nil {
		m.requireValue(at, key, cell)
		return v
	}
	v := &version{key: key, ballot: cell.Accepted, value: cell.Value, sum: m.checksum(*cell), born: time.Now()}
	h.versions[v.ballot] = v
	return v
}

// recordStored requires that a value is built on the one that was chosen below it, even if it is never chosen itself.
func (m *Monitor) recordStored(v *version, epoch uint64) {
	if v.storedIn != 0 {
		return
	}
	v.storedIn = epoch
	if !m.binds(epoch) {
		return
	}
	h := m.history(v.key)
	h.stored = slices.Insert(h.stored, below(h.stored, v), v)
	if i := below(h.chosen, v); i > 0 {
		m.requireDescent(h.chosen[i-1], v)
	}
}

// choose records that a node acts on v as chosen. A founder's vote is no register, although a repair may rewrite it.
func (m *Monitor) choose(v *version, epoch uint64) {
	if v.chosenIn != 0 || !m.binds(epoch) || v.key == core.VoteKey {
		return
	}
	m.recordStored(v, epoch)
	v.chosenIn = epoch
	h := m.history(v.key)
	i := below(h.chosen, v)
	h.chosen = slices.Insert(h.chosen, i, v)
	for _, later := range h.stored[below(h.stored, v):] {
		m.requireDescent(v, later)
		if later != v && later.chosenIn != 0 {
			break
		}
	}
	m.recordApplied(h, v)
	m.checkStatus(v)
	if i > 0 {
		m.checkTransition(h.chosen[i-1], v)
	}
}

func (m *Monitor) requireDescent(chosen, later *version) {
	if !m.mayDescend(chosen, &later.value) {
		m.failf("%v is chosen with the write %v, but %v has the lineage %v", chosen, chosen.value.Write(), later, later.value.Lineage)
	}
}

func (m *Monitor) mayDescend(chosen *version, later *register.Value) bool {
	write := chosen.value.Write()
	switch {
	case isUnwritten(&chosen.value), later.Includes(write):
		return true
	case len(later.Lineage) == 0:
		return false
	}
	// The lineage may end earlier because it was trimmed, or because it began again after a collection.
	oldest := later.Lineage[len(later.Lineage)-1]
	if oldest.Op.IsZero() && m.history(chosen.key).collected.Less(chosen.ballot) {
		return false
	}
	return !oldest.Write.Less(write)
}

func isUnwritten(v *register.Value) bool { return len(v.Lineage) == 0 || v.Lineage[0].Op.IsZero() }

// recordApplied requires that each operation in a chosen lineage takes effect once, and has not been refused.
func (m *Monitor) recordApplied(h *history, v *version) {
	repeatable := strings.HasPrefix(h.key, register.TxnPrefix)
	for _, p := range v.value.Lineage {
		stamp, applied := h.applied[p.Op]
		switch {
		case p.Op.IsZero(), stamp == p.Write:
			return
		case applied && !repeatable:
			m.failf("%v applies the operation %v a second time", v, p.Op)
		case h.refused[p.Op] != "":
			m.failf("%v is chosen with the operation %v, which was refused: %s", v, p.Op, h.refused[p.Op])
		}
		h.applied[p.Op] = p.Write
	}
}

// mayBeChosen reports whether a quorum has had v, even if no node has noticed.
func (m *Monitor) mayBeChosen(v *version) bool { return m.chosenAmong(v, v.holders.has) }

func (v *version) syncedAt(id ring.Node) bool { return v.holders.has(id) && !v.unsynced.has(id) }

// chosenAmong is mayBeChosen, but counts only some of the holders.
func (m *Monitor) chosenAmong(v *version, counts func(ring.Node) bool) bool {
	for epoch := v.storedIn; v.chosenIn == 0 && epoch <= m.newestEpoch; epoch++ {
		if m.owners(m.history(v.key), epoch).quorum(counts) {
			return true
		}
	}
	return v.chosenIn != 0
}
