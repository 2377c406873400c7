package fencing

import (
	"context"
	"fmt"
	"slices"

	"github.com/chord-plugin/chord-plugin/chord/internal/barrier"
	"github.com/chord-plugin/chord-plugin/chord/register"
)

// RevertDead merges known into the node's table, and restores the values that dead writes replaced. A write
// is dead if a fence has invalidated it.
func (f *Fencer) RevertDead(ctx context.Context, known Table) error {
	if !barrier.Holds(barrier.RevertFences) {
		known = nil
	}
	if err := f.MergeTable(known); err != nil || f.core.Store == nil {
		return err // a client stores no cells
	}
	return f.forEachTagged(ctx, func(v *register.Value) bool { return len(v.Tags) > 0 }, func(shard *register.Shard, now register.Now, token uint64, key string) {
		shard.Revert(now, token, key)
	})
}

// SettleDead makes a quorum decide each write that this member considers dead.
func (f *Fencer) SettleDead(ctx context.Context) error {
	if !f.missedSeal() {
		return nil // skip the scan of all fenced cells
	}
	return f.forEachTagged(ctx, f.isDead, func(shard *register.Shard, now register.Now, token uint64, key string) {
		shard.Rewrite(now, token, key, f.core.ExtendForSyncs(settleTimeout, 1))
	})
}

// taggedBatchSize is how many keys forEachTagged processes at a time.
const taggedBatchSize = 256

// forEachTagged starts the shard operation do for each local cell that was written with a fence and
// satisfies where, and waits for the results.
func (f *Fencer) forEachTagged(ctx context.Context, where func(*register.Value) bool, do func(shard *register.Shard, now register.Now, token uint64, key string)) error {
	parts := make([]int, register.FencedParts)
	for i := range parts {
		parts[i] = i
	}
	for after, more := "", true; more; {
		page, err := f.core.Store.FencedCells(ctx, parts, after, pageScanLimit, where)
		if err != nil {
			return err
		}
		after, more = page.Next, page.More
		for batch := range slices.Chunk(page.Cells, taggedBatchSize) {
			results := make([]<-chan register.Result, len(batch))
			for i := range batch {
				d := f.replica.Driver(batch[i].Key)
				_, results[i] = d.Begin(func(shard *register.Shard, now register.Now, token uint64) { do(shard, now, token, batch[i].Key) })
			}
			for i, result := range results {
				select {
				case res := <-result:
					if res.Outcome != register.Done {
						return fmt.Errorf("resolve a former lock holder's write to %q: %v", batch[i].Key, res.Outcome)
					}
				case <-ctx.Done():
					return ctx.Err()
				}
			}
		}
	}
	return nil
}
