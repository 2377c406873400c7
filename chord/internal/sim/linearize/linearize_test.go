package linearize

import (
	"testing"

	"github.com/anishathalye/porcupine"
	"github.com/stretchr/testify/require"
)

func TestSearch(t *testing.T) {
	// An operation adds its input to a sum. Its output, unless that is nil, is the sum before.
	sum := porcupine.Model{
		Init: func() any { return 0 },
		Step: func(state, input, output any) (bool, any) {
			return output == nil || output == state, state.(int) + input.(int)
		},
	}
	history := func(concurrent, read int) (ops []porcupine.Operation) {
		for range concurrent {
			ops = append(ops, porcupine.Operation{Input: 1, Return: 1})
		}
		return append(ops, porcupine.Operation{Input: 0, Output: read, Call: 2, Return: 3})
	}
	const maxSteps = 1000
	require.Equal(t, porcupine.Ok, Search(sum, history(60, 60), maxSteps))
	require.Equal(t, porcupine.Illegal, Search(sum, history(3, 2), maxSteps))
	require.Equal(t, porcupine.Unknown, Search(sum, history(60, 2), maxSteps))
}
