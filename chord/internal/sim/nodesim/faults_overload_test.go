//go:build nodesim

package nodesim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/chord-plugin/chord-plugin/internal/admission"
)

// overload sends a machine more transactions than it admits, while other machines write the same keys. Computation
// takes no time here, so it is their one popular key that limits the capacity.
var overload = fault{"overload", func(m *machine) func() {
	var calls sync.WaitGroup
	w, up := m.w, m.w.running()
	for i := range admission.MaxConcurrent + 60 {
		p := m.proc
		if i%16 == 0 {
			p = pick(up...).proc
		}
		calls.Go(func() {
			time.Sleep(rand.N(4 * w.far))
			(&callers{world: w}).record("overload", p, 60*(w.far+w.sync), func(ctx context.Context, p *process) error {
				return setBoth(ctx, p.node, "popular", fmt.Append(nil, rand.Uint64()))
			})
		})
	}
	return func() {
		calls.Wait()
		both, err := readPrefix(within(time.Second), m.proc.node, "popular", "list")
		if a, b := orEmpty(both["popular"]).Value, orEmpty(both["popular'"]).Value; err == nil && !w.mayLoseKeys && string(a) != string(b) {
			w.failf("safety", "two keys that are written together have the values %q and %q", a, b)
		}
	}
}}
