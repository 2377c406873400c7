package ringsim

import "github.com/chord-plugin/chord-plugin/chord/internal/sim/scheduler"

// roundRobin selects items in a random order, each once per round, so that no seed starves any of them.
type roundRobin[T any] struct{ left []T }

// next returns the next item of all, which must not be empty.
func (t *roundRobin[T]) next(k *scheduler.Kernel, all []T) T {
	if len(t.left) == 0 {
		t.left = append(t.left, all...)
		k.Rand.Shuffle(len(t.left), func(i, j int) { t.left[i], t.left[j] = t.left[j], t.left[i] })
	}
	last := len(t.left) - 1
	one := t.left[last]
	t.left = t.left[:last]
	return one
}
