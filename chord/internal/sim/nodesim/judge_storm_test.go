//go:build nodesim

package nodesim

import (
	"slices"
	"time"
)

// calmTime is how long a machine must have been without a fault to count as healthy during a storm. Its peers need
// that long to notice.
const calmTime = 10 * time.Second

// calmSince returns the machines that have had no fault since a time, and are not cut off from each other.
func (w *world) calmSince(since time.Duration) []*machine {
	if w.widespread > 0 || w.lastWidespread > since {
		return nil
	}
	return w.where(func(m *machine) bool { return m.up() && !m.busy && !m.harmed && !m.disk.full && m.lastFault <= since })
}

// probeProgress requires that a healthy node serves within callBound, if the healthy members are a quorum all along.
func (w *world) probeProgress() {
	began, conf := w.now(), w.configuration()
	since := max(began-calmTime, 0)
	calm := w.calmSince(since)
	if w.mayHalt || !covers(conf, calm) {
		return
	}
	m := pick(calm...)
	err := m.serves()
	for ; err != nil && w.now() < began+callBound; err = m.serves() {
		time.Sleep(100 * ms)
	}
	calm = w.calmSince(since)
	stayedHealthy := slices.Contains(calm, m) && covers(conf, calm) && covers(w.configuration(), calm)
	if err != nil && stayedHealthy && !w.mayHalt {
		w.failf("progress", "although %v have been healthy since %.1f: %v", calm, since.Seconds(), err)
	}
	w.logf("probe at %s since %.4f: %v", m, began.Seconds(), err)
}

// spreading marks a fault as one that affects other machines too.
func spreading(f fault) fault {
	return fault{f.name, func(m *machine) func() {
		m.w.widespread++
		heal := f.begin(m)
		return func() {
			heal()
			m.w.widespread--
			m.w.lastWidespread = m.w.now()
		}
	}}
}
