//go:build nodesim

package nodesim

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/testutil/history"
)

// startBulk writes large values, so that the stores flush and compact. Each one must be read back whole.
func startBulk(c *callers) {
	c.loop(1, 2*time.Second, func() {
		n := c.unique()
		key, value := fmt.Sprint("b/", n), bytes.Repeat(fmt.Appendf(nil, "%8d", n), 1+rand.N(24<<10))
		_, outcome, _ := c.call("put "+key, func(ctx context.Context, s storage) error {
			return errOf(s.Put(ctx, key, value, backend.PutOptions{}))
		})
		if up := c.running(); len(up) > 0 && oneIn(5) {
			pick(up...).proc.node.Compact(within(time.Second))
		}
		c.finally(func() {
			if e := c.mustGet(key); e == nil && outcome == history.Committed || e != nil && (outcome == history.Aborted || !bytes.Equal(e.Value, value)) {
				c.failf("safety", "%s has %d bytes after a put of %d", key, len(orEmpty(e).Value), len(value))
			}
		})
	})
}
