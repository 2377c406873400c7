package ringsim

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"sort"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/sim/linearize"
)

type opKind uint8

const (
	opGet opKind = iota
	opPut        // writes data; 0 is a delete
	opPop
	opCas   // writes data if the value is expect
	opStale // a read without consistency guarantees
)

// input describes an operation. data identifies a value, and 0 means no value. Values are unique, so a
// condition on an index is equivalent to a condition on a value.
type input struct {
	kind         opKind
	key          string
	data, expect int
	// fence is the fence of a write, or zero.
	fence register.Fence
	// cutTime is the time of the cut if this get was made by a snapshot, and zero otherwise.
	cutTime int64
}

type output struct {
	data    int
	index   uint64
	ok      bool
	unknown bool
}

func (i input) String() string {
	switch i.kind {
	case opGet:
		if i.cutTime != 0 {
			return "snapshot " + i.key
		}
		return "get " + i.key
	case opStale:
		return "stale " + i.key
	case opPop:
		return "pop " + i.key
	case opCas:
		return fmt.Sprintf("cas %s %d -> %d", i.key, i.expect, i.data)
	}
	return fmt.Sprintf("put %s %d", i.key, i.data)
}

// model is the sequential specification of one register.
var model = porcupine.Model{
	Partition: func(h []porcupine.Operation) [][]porcupine.Operation {
		byKey := map[string][]porcupine.Operation{}
		var keys []string
		for _, o := range h {
			k := o.Input.(input).key
			if byKey[k] == nil {
				keys = append(keys, k)
			}
			byKey[k] = append(byKey[k], o)
		}
		slices.Sort(keys)
		var parts [][]porcupine.Operation
		for _, k := range keys {
			parts = append(parts, byKey[k])
		}
		return parts
	},
	Init: func() any { return 0 },
	Step: func(state, in, out any) (bool, any) {
		s, i, o := state.(int), in.(input), out.(output)
		switch i.kind {
		case opGet:
			return o.data == s, s
		case opPut:
			return true, i.data
		case opPop:
			return o.unknown || o.data == s, 0
		}
		switch {
		case s == i.expect && (o.ok || o.unknown):
			return true, i.data
		case o.ok:
			return false, s
		}
		return o.unknown || s != i.expect, s
	},
	Equal: func(a, b any) bool { return a == b },
}

// maxCheckSteps limits the search for a linearization of one key's operations.
const maxCheckSteps = 5_000_000

// checkHistory returns an error if history is not linearizable. decided is false if a search gave up.
func checkHistory(history []porcupine.Operation) (decided bool, err error) {
	if err := checkStaleReads(history); err != nil {
		return true, err
	}
	history = slices.DeleteFunc(slices.Clone(history), func(o porcupine.Operation) bool { return o.Input.(input).kind == opStale })
	decided = true
	for _, part := range model.Partition(history) {
		switch linearize.Search(model, part, maxCheckSteps) {
		case porcupine.Illegal:
			return true, fmt.Errorf("key %q is not linearizable:\n%s", part[0].Input.(input).key, formatHistory(failingPrefix(part)))
		case porcupine.Unknown:
			decided = false
		}
		if err := checkSnapshots(part); err != nil {
			return true, err
		}
	}
	return decided, checkIndexes(history)
}

// checkSnapshots checks what linearizability leaves open in one key's history, because a snapshot's read
// may end long after its cut. The write whose value the snapshot holds must have started by the time of the
// cut. It must also not have ended before the start of another write that was acknowledged before the
// snapshot.
func checkSnapshots(ops []porcupine.Operation) error {
	for _, snapshot := range ops {
		in, saved := snapshot.Input.(input), snapshot.Output.(output).data
		if in.cutTime == 0 {
			continue
		}
		acknowledged := int64(-1) // latest start of a put acknowledged before the snapshot
		for _, o := range ops {
			if o.Input.(input).data != 0 && o.Output.(output).ok && o.Return < snapshot.Call {
				acknowledged = max(acknowledged, o.Call)
			}
		}
		explains := func(o porcupine.Operation) bool {
			w := o.Input.(input)
			return w.kind != opGet && w.data == saved && o.Call <= in.cutTime && o.Return >= acknowledged
		}
		if (saved != 0 || acknowledged >= 0) && !slices.ContainsFunc(ops, explains) {
			return fmt.Errorf("key %q cannot have had the value %d at the snapshot's cut, %v:\n%s", in.key, saved, time.Duration(in.cutTime), formatHistory(ops))
		}
	}
	return nil
}

// checkStaleReads checks that every stale read returned a value whose write to that key began before the
// read ended.
func checkStaleReads(history []porcupine.Operation) error {
	type value struct {
		key  string
		data int
	}
	written := map[value]int64{}
	for _, o := range history {
		if in := o.Input.(input); in.data != 0 {
			written[value{in.key, in.data}] = o.Call
		}
	}
	for _, o := range history {
		in, data := o.Input.(input), o.Output.(output).data
		if in.kind != opStale || data == 0 {
			continue
		}
		if call, ok := written[value{in.key, data}]; !ok || call > o.Return {
			return fmt.Errorf("a stale read of key %q saw %d, which had not been written", in.key, data)
		}
	}
	return nil
}

// checkIndexes checks two properties that the register model ignores. Each value has a single index, and a
// write that began after another ended has the higher index.
func checkIndexes(history []porcupine.Operation) error {
	type write struct {
		index     uint64
		call, end int64
	}
	index := map[int]uint64{}
	writes := map[string][]write{}
	for _, o := range history {
		in, out := o.Input.(input), o.Output.(output)
		data := in.data
		if in.kind == opGet {
			data = out.data
		}
		if out.index == 0 || data == 0 {
			continue
		}
		if have, ok := index[data]; ok && have != out.index {
			return fmt.Errorf("value %d of key %q was seen with index %d and %d", data, in.key, have, out.index)
		}
		index[data] = out.index
		if in.kind != opGet {
			writes[in.key] = append(writes[in.key], write{out.index, o.Call, o.Return})
		}
	}
	for key, ws := range writes {
		for _, a := range ws {
			for _, b := range ws {
				if a.end < b.call && a.index >= b.index {
					return fmt.Errorf("key %q: index %d, then later %d", key, a.index, b.index)
				}
			}
		}
	}
	return nil
}

// failingPrefix returns the shortest prefix of a history that is not linearizable, so that the cause
// appears at its end.
func failingPrefix(ops []porcupine.Operation) []porcupine.Operation {
	ops = slices.Clone(ops)
	slices.SortFunc(ops, func(a, b porcupine.Operation) int { return cmp.Compare(a.Return, b.Return) })
	n := sort.Search(len(ops), func(n int) bool {
		var cut []porcupine.Operation
		for _, o := range ops {
			switch {
			case o.Return <= ops[n].Return:
			case o.Call > ops[n].Return || o.Input.(input).kind == opGet:
				continue
			default: // still in progress
				out := o.Output.(output)
				out.unknown = true
				o.Output, o.Return = out, math.MaxInt64/2
			}
			cut = append(cut, o)
		}
		return linearize.Search(model, cut, maxCheckSteps) == porcupine.Illegal
	})
	if n == len(ops) {
		return ops
	}
	last := ops[n].Return
	return slices.DeleteFunc(ops, func(o porcupine.Operation) bool { return o.Call > last })
}

func formatHistory(ops []porcupine.Operation) string {
	slices.SortFunc(ops, func(a, b porcupine.Operation) int { return int(a.Call - b.Call) })
	var s string
	for _, o := range ops {
		end := fmt.Sprintf("%9.3f", time.Duration(o.Return).Seconds()*1000)
		if o.Output.(output).unknown {
			end = "        ?"
		}
		s += fmt.Sprintf("  %9.3f..%s ms  client %-2d %-18v %+v\n", time.Duration(o.Call).Seconds()*1000, end, o.ClientId, o.Input, o.Output)
	}
	return s
}
