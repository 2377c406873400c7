// Package shrink gives each run of the whole-node simulation smaller limits and timers, so that a second page, a
// full batch or a collected tombstone is common in a short run. FoundationDB's simulation does the same.
//
// The node does not import this package. An overlay of chord/internal/sim/runseeds turns some of its constants into
// variables that Limit initializes, which is before any flag is parsed. The seed therefore comes from the environment.
package shrink

import (
	"fmt"
	"hash/fnv"
	"math/rand/v2"
	"os"
	"strconv"
)

// Variable is the environment variable with the seed. Without it, nothing is shrunk.
const Variable = "NODESIM_SHRINK"

// Shrunk describes the limits that this process has shrunk.
var Shrunk []string

// Limit returns the usual value of a limit, or one of the small ones. Limits of the same group depend on each other:
// they are shrunk together, to the values at the same position.
func Limit[T ~int | ~int64 | ~uint64](group, name string, usual T, small ...T) T {
	seed, err := strconv.ParseUint(os.Getenv(Variable), 10, 64)
	if err != nil {
		return usual
	}
	i, ok := choose(seed, group, len(small))
	if !ok {
		return usual
	}
	Shrunk = append(Shrunk, fmt.Sprint(name, "=", small[i]))
	return small[i]
}

// choose returns which of n small values a group gets. One seed in three keeps all limits, and the others shrink
// about half of the groups.
func choose(seed uint64, group string, n int) (i int, ok bool) {
	if rand.New(rand.NewPCG(seed, 0)).IntN(3) == 0 {
		return 0, false
	}
	hash := fnv.New64()
	hash.Write([]byte(group))
	i = rand.New(rand.NewPCG(seed, hash.Sum64())).IntN(2 * n)
	return i / 2, i%2 == 0
}
