//go:build nodesim

package nodesim

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// lostScenario has one member lose a part of what it has acknowledged.
func lostScenario(c *callers) {
	c.form(anyLayout(), oneIn(3))
	c.start()
	if oneIn(3) {
		c.claim((*machine).isFounder).returnFromOldCopy()
		return
	}
	c.stormDuring(func() {
		m := c.claim((*machine).isFounder)
		pick(m.proc.kill, m.proc.kill, m.proc.stop)()
		if err := m.spoilFile(pick(".log", ".log", "MANIFEST-", "MANIFEST-", ".sst", "marker.")); err != nil {
			c.failf("progress", "cannot damage a file of %s: %v", m, err)
		}
		m.start()
		m.busy, m.harmed = false, true
	})
}

// spoilFile deletes, truncates or flips a bit in the newest file of a kind, if there is one.
func (m *machine) spoilFile(kind string) error {
	return m.rewriteFile(kind, func(b []byte) []byte {
		if len(b) == 0 || oneIn(3) {
			return nil
		}
		at := rand.N(len(b))
		if kind == ".sst" || oneIn(2) {
			return b[:at]
		}
		b[at] ^= 1 << rand.N(8)
		return b
	})
}

// loseLastWrites restarts a member whose disk has dropped the last batch of its log, or the last few, after the sync.
func (m *machine) loseLastWrites() {
	defer m.inject(crash)()
	err := m.rewriteFile(".log", func(b []byte) []byte { return b[:max(0, len(b)-pick(1, 1, rand.N(2000)))] })
	if err != nil {
		m.w.failf("progress", "cannot damage the log of %s: %v", m, err)
	}
}

// rewriteFile replaces the contents of the newest file of a kind, if there is one. If change returns nil, it deletes it.
func (m *machine) rewriteFile(kind string, change func([]byte) []byte) error {
	files, dir := m.disk.files, path.Join(dataDir, "db")
	names, err := files.List(dir)
	if names = slices.DeleteFunc(names, func(name string) bool { return !strings.Contains(name, kind) }); len(names) == 0 {
		return err
	}
	name := path.Join(dir, slices.Max(names))
	f, err := files.Open(name)
	if err != nil {
		return err
	}
	b, err := io.ReadAll(f)
	m.w.logf("FAULT %s: damage to %s", m, name)
	if err := errors.Join(err, f.Close(), files.Remove(name)); err != nil {
		return err
	}
	if b = change(b); b == nil {
		return nil
	}
	if f, err = files.Create(name, vfs.WriteCategoryUnspecified); err != nil {
		return err
	}
	return errors.Join(errOf(f.Write(b)), f.Sync(), f.Close())
}

// returnFromOldCopy restores the machine's disk during a blackout. Once it is rejected, it gets an empty one.
func (m *machine) returnFromOldCopy() {
	w := m.w
	time.Sleep(rand.N(stormTime / 4))
	old, had := m.disk.image(100), m.core().Store.Progress()
	w.await("progress", time.Minute, func() error {
		for _, o := range w.others(m) {
			if !o.client && o.core().Peers.SeenMarks(m.core().ID) <= had {
				return fmt.Errorf("%s has seen no progress of %s", o, m)
			}
		}
		return nil
	})
	time.Sleep(2 * time.Second)
	m.proc.powerOff()
	w.strike(nil, blackout)
	w.logf("FAULT %s: old copy", m)
	monitor.Ignore(m.proc.node.ID().Node())
	m.disk.files = old
	m.start()
	m.proc.mayExit = true
	w.await("safety", time.Minute, func() error {
		if m.core().InQuorum() {
			w.failf("safety", "%s was admitted with an old copy", m)
		}
		if m.up() {
			return fmt.Errorf("%s still runs on an old copy", m)
		}
		return nil
	})
	m.disk, m.founder, m.busy = newDisk(), false, false
	m.start()
}
