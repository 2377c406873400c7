// Package linearize searches a simulation's history for a linearization, within a number of steps. Indeterminate
// operations can make that search exponential. With a limit on its time, the result of a seed would depend on how busy
// the machine is.
package linearize

import (
	"sync/atomic"

	"github.com/anishathalye/porcupine"
)

// Search returns porcupine.Unknown if it finds no answer within maxSteps calls of the model's Step.
func Search(model porcupine.Model, history []porcupine.Operation, maxSteps int64) porcupine.CheckResult {
	var steps atomic.Int64 // Partitions are searched concurrently.
	step := model.Step
	model.Step = func(state, input, output any) (bool, any) {
		if steps.Add(1) > maxSteps {
			return false, state // The search backtracks to its start, and ends.
		}
		return step(state, input, output)
	}
	switch {
	case porcupine.CheckOperations(model, history):
		return porcupine.Ok
	case steps.Load() > maxSteps:
		return porcupine.Unknown
	}
	return porcupine.Illegal
}
