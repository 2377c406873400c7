//go:build nodesim

package nodesim

import (
	"fmt"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"time"
	"unsafe"

	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/store"
)

const (
	// A size counts as unbounded if it grows with the load in each of growthRounds periods of growthPeriod.
	// Together they outlast every timeout that releases something.
	growthPeriod, growthRounds = 8 * time.Second, 16
	// idleBound is the time within which an idle ring deletes all of its garbage.
	idleBound = 15 * time.Minute
)

// judgeGrowth watches the nodes under a steady load, until each of their sizes has stopped growing.
func (w *world) judgeGrowth(commits *int) {
	time.Sleep(growthPeriod)
	growing := w.sizes()
	for round := 0; len(growing) > 0; round++ {
		if round == growthRounds {
			w.failf("garbage", "still growing after %d transactions: %v", *commits, growing)
		}
		before := *commits
		time.Sleep(growthPeriod)
		now := w.sizes()
		for name, size := range growing {
			if growing[name] = now[name]; now[name]-size <= (*commits-before)/4 {
				delete(growing, name)
			}
		}
		w.logf("growing: %v", growing)
	}
}

// sizes counts the goroutines, and each node's connections, internal cells and queues.
func (w *world) sizes() map[string]int {
	sizes := map[string]int{"goroutines": runtime.NumGoroutine()}
	for _, m := range w.running() {
		s := surveyor{seen: map[unsafe.Pointer]bool{}, sizes: m.leftovers()}
		s.sizes["connections"] = m.proc.host.Connections()
		s.visit("", reflect.ValueOf(m.proc.node))
		for name, n := range s.sizes {
			if !slices.Contains(mayGrow, name) {
				sizes[m.name+" "+name] = n
			}
		}
	}
	return sizes
}

// mayGrow lists what has a limit that a run does not reach.
var mayGrow = []string{
	// While an owner is down, tombstones are kept until it returns or is removed.
	"tombstones", "gc.tombstoneGC.sightings",
	// The limits are store.MaxChanges and, behind a stalled disk, store.DefaultMaxQueueBytes.
	"store.recentChanges.buffer", "store.commitQueue.requests",
}

// surveyor adds up the lengths of all maps, slices and channels that a node's own types refer to, by field.
// That includes any queue that is added in the future.
type surveyor struct {
	seen  map[unsafe.Pointer]bool
	sizes map[string]int
}

func (s *surveyor) visit(field string, v reflect.Value) {
	switch v.Kind() {
	case reflect.Pointer:
		if !s.seen[v.UnsafePointer()] {
			s.seen[v.UnsafePointer()] = true
			s.visit(field, v.Elem())
		}
	case reflect.Interface:
		s.visit(field, v.Elem())
	case reflect.Struct:
		for i, name := range fieldNames(v.Type()) {
			if !slices.Contains(mayGrow, name) {
				s.visit(name, v.Field(i))
			}
		}
	case reflect.Chan:
		s.sizes[field] += v.Len()
	case reflect.Map:
		s.sizes[field] += v.Len()
		for it := v.MapRange(); it.Next(); {
			s.visit(field, it.Value())
		}
	case reflect.Slice, reflect.Array:
		if v.Type().Elem().Kind() == reflect.Uint8 {
			s.sizes[field] += v.Len() / 100 // about one message
			return
		}
		s.sizes[field] += v.Len()
		for i := range v.Len() {
			s.visit(field, v.Index(i))
		}
	}
}

// knownFields is keyed by the address of a type, because the overlay makes a map with interfaces as keys a list.
var knownFields = map[uintptr][]string{}

// fieldNames returns the qualified names of a struct's fields, or nil if it is not part of the node.
func fieldNames(t reflect.Type) []string {
	address := reflect.ValueOf(t).Pointer()
	names, known := knownFields[address]
	if !known {
		if pkg := t.PkgPath(); pkg == "" || strings.Contains(pkg, "/chord-plugin/") && !strings.Contains(pkg, "sim") {
			for f := range t.Fields() {
				names = append(names, t.String()+"."+f.Name)
			}
		}
		knownFields[address] = names
	}
	return names
}

// leftovers counts the cells that a member must delete or change sooner or later.
func (m *machine) leftovers() map[string]int {
	found := map[string]int{}
	if !m.up() || m.client || m.disk.stalled || m.disk.readsHang {
		return found
	}
	s := m.core().Store
	if votes, _ := s.Votes(); len(votes) > 0 {
		found["open votes"] = len(votes)
	}
	for after, more := "", true; more; {
		page, _ := s.Scan(within(time.Minute), store.ScanOptions{Internal: true, After: after}) // a failed store has no cells
		for _, c := range page.Cells {
			switch kind, _, _ := strings.Cut(c.Key, "/"); {
			case c.Key == core.VoteKey, c.Key == core.RingKey:
			case c.Cell.Value.Intent != nil:
				found["intents"]++
			case !c.Cell.Value.Live:
				found["tombstones"]++
			case c.Cell.Value.Expires != 0, c.Cell.Value.Holder() != "", slices.Contains([]string{register.VotePrefix, register.TxnPrefix, register.SessionPrefix}, kind+"/"):
				found[strings.TrimPrefix(kind, core.InternalPrefix)+" cells"]++
			}
			after = c.Key
		}
		more = page.More
	}
	return found
}

// judgeIdleRing requires that a healthy ring without callers deletes its garbage, and has all of its copies.
func (w *world) judgeIdleRing() {
	w.await("garbage", idleBound, func() error {
		for _, m := range w.running() {
			if found := m.leftovers(); len(found) > 0 {
				return fmt.Errorf("%s still has %v", m, found)
			}
		}
		return nil
	})
	w.await("progress", idleBound, func() error {
		page, err := pick(w.running()...).proc.node.Verify(within(time.Minute), ringadmin.VerifyQuery{})
		if err == nil && len(page.Problems)+len(page.Silent) > 0 {
			err = fmt.Errorf("verify reports %+v", page)
		}
		return err
	})
}

// judgeShutdown requires that the nodes leave no goroutine behind.
func (w *world) judgeShutdown(goroutines int) {
	together(w.running(), func(m *machine) { m.proc.stop() })
	if time.Sleep(2 * time.Minute); runtime.NumGoroutine() > goroutines {
		w.printStacks()
		w.failf("garbage", "%d goroutines outlive their nodes", runtime.NumGoroutine()-goroutines)
	}
}
