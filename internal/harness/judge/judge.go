package judge

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/anishathalye/porcupine"
)

// Patience is the timeout of the search for a linearization of one key's operations. Many concurrent
// indeterminate operations make the search exponential.
const Patience = 20 * time.Second

// forever is the return time of an indeterminate operation, which may take effect at any time after its
// call. Never taking effect is equivalent to taking effect after everything else.
const forever = math.MaxInt64

// register is a key's value, and the token below which writes to it are rejected.
type register struct {
	value string
	fence uint64
}

// model is the sequential specification of one register.
var model = porcupine.Model{
	Init: func() any { return register{} },
	Step: func(state, in, _ any) (bool, any) {
		s, o := state.(register), in.(Operation)
		to := func(value string) register { return register{value, s.fence} }
		switch {
		case o.Kind == Get:
			return o.Value == s.value, s
		case o.Kind == Fence:
			return o.Token >= s.fence, register{s.value, o.Token}
		case o.Token != 0 && o.Token < s.fence:
			return o.Outcome == Unknown, s
		}
		switch o.Kind {
		case Put:
			return true, to(o.Value)
		case Delete:
			return true, to("")
		case Pop:
			return o.Outcome == Unknown || o.Value == s.value, to("")
		case CAS:
			holds := s.value == o.Expect
			switch {
			case holds && o.Outcome != Refused:
				return true, to(o.Value)
			case o.Outcome == Done:
				return false, s
			}
			return o.Outcome == Unknown || !holds, s
		}
		return false, s
	},
}

// Check returns an error if the operations are not linearizable. It also returns an error if the search for
// one key takes longer than Patience.
func Check(ops []Operation) error {
	byKey := map[string][]Operation{}
	for _, o := range ops {
		if o.Outcome == Nothing && o.Kind != Fence || o.Kind == Get && o.Outcome != Done {
			continue // the operation says nothing about the key
		}
		byKey[o.Key] = append(byKey[o.Key], o)
	}
	for _, key := range slices.Sorted(maps.Keys(byKey)) {
		if err := checkKey(key, byKey[key]); err != nil {
			return err
		}
	}
	return nil
}

func checkKey(key string, ops []Operation) error {
	ops, err := checkFenced(ops)
	if err != nil {
		return fmt.Errorf("key %q: %w", key, err)
	}
	switch search(ops) {
	case porcupine.Illegal:
		return fmt.Errorf("key %q: not linearizable (%d operations); the history up to the violation:\n%s", key, len(ops), formatHistory(failingPrefix(ops)))
	case porcupine.Unknown:
		return fmt.Errorf("key %q: the linearizability check of %d operations timed out after %v", key, len(ops), Patience)
	}
	return checkIndexes(key, ops)
}

func search(ops []Operation) porcupine.CheckResult {
	history := make([]porcupine.Operation, len(ops))
	for i, o := range ops {
		history[i] = porcupine.Operation{ClientId: o.Client, Input: o, Call: int64(o.Call), Output: nil, Return: deadline(o, ops)}
	}
	return porcupine.CheckOperationsTimeout(model, history, Patience)
}

// deadline returns the latest time at which o can take effect.
func deadline(o Operation, ops []Operation) int64 {
	if o.Outcome != Unknown {
		return int64(o.Return)
	}
	end := int64(forever)
	for _, f := range ops {
		if f.Kind == Fence && o.Token != 0 && f.Token > o.Token {
			end = min(end, max(int64(f.Return), int64(o.Return))+1)
		}
	}
	return end
}

// checkFenced checks the writes that were rejected for their token. It returns the other operations,
// without the fences that may not be in force. A fence that failed can still justify a rejection, since it
// may have been installed partially.
func checkFenced(ops []Operation) (left []Operation, err error) {
	for _, o := range ops {
		switch {
		case o.Kind == Fence && o.Outcome != Done:
		case o.Kind != CAS && o.Outcome == Refused:
			if !o.Former && !slices.ContainsFunc(ops, func(f Operation) bool { return f.Kind == Fence && f.Token > o.Token && f.Call < o.Return }) {
				return nil, fmt.Errorf("a write was fenced although no newer token existed:\n%s", formatHistory([]Operation{o}))
			}
		default:
			left = append(left, o)
		}
	}
	return left, nil
}

// failingPrefix returns the shortest prefix of ops that is not linearizable, so that the cause appears at
// its end.
func failingPrefix(ops []Operation) []Operation {
	ops = slices.SortedFunc(slices.Values(ops), func(a, b Operation) int { return cmp.Compare(a.Return, b.Return) })
	for n := range ops {
		now := ops[n].Return
		cut := slices.Clone(ops[:n+1])
		for _, o := range ops[n+1:] {
			if o.Call < now && o.Kind != Get {
				o.Outcome = Unknown // still in progress
				cut = append(cut, o)
			}
		}
		if search(cut) == porcupine.Illegal {
			return cut
		}
	}
	return ops
}

// maxPrinted is the maximum number of operations shown for a history that fails the check.
const maxPrinted = 60

func formatHistory(ops []Operation) string {
	ops = slices.SortedFunc(slices.Values(ops), func(a, b Operation) int { return cmp.Compare(a.Call, b.Call) })
	var s strings.Builder
	if over := len(ops) - maxPrinted; over > 0 {
		fmt.Fprintf(&s, "  (%d earlier operations omitted)\n", over)
		ops = ops[over:]
	}
	for _, o := range ops {
		fmt.Fprintln(&s, o)
	}
	return s.String()
}

// checkIndexes checks two properties that the model ignores. Each value has a single index, and a write
// that began after another ended has the higher index.
func checkIndexes(key string, ops []Operation) error {
	index := map[string]uint64{}
	var writes []Operation
	for _, o := range ops {
		if o.Outcome != Done || o.Index == 0 {
			continue
		}
		if have, ok := index[o.Value]; ok && have != o.Index {
			return fmt.Errorf("key %q: value %q was seen with indexes %d and %d", key, o.Value, have, o.Index)
		}
		index[o.Value] = o.Index
		if o.Kind == Put || o.Kind == CAS {
			writes = append(writes, o)
		}
	}
	// Visit the writes in order of their calls. newest is the write with the highest index among those that
	// ended before the current call.
	ended := slices.SortedFunc(slices.Values(writes), func(a, b Operation) int { return cmp.Compare(a.Return, b.Return) })
	begun := slices.SortedFunc(slices.Values(writes), func(a, b Operation) int { return cmp.Compare(a.Call, b.Call) })
	var newest Operation
	for _, o := range begun {
		for len(ended) > 0 && ended[0].Return < o.Call {
			if ended[0].Index > newest.Index {
				newest = ended[0]
			}
			ended = ended[1:]
		}
		if o.Index <= newest.Index {
			return fmt.Errorf("key %q: the index did not increase:\n%s", key, formatHistory([]Operation{newest, o}))
		}
	}
	return nil
}
