package fencing

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/chord-plugin/chord-plugin/chord/internal/barrier"
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/store"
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
	// The heads name these cells even if some of them are unreadable.
	for after, more := "", true; more; {
		var tagged []string
		opts := store.SkimOptions{After: after, Limit: pageScanLimit, Internal: true, Heads: true}
		page, err := f.core.Store.Skim(ctx, opts, func(row *store.Row) error {
			if row.Tagged {
				tagged = append(tagged, string(row.Key))
			}
			return nil
		})
		if err != nil {
			return err
		}
		if err := f.revertReadable(ctx, tagged); err != nil {
			return err
		}
		after, more = page.Next, page.More
	}
	return nil
}

// revertReadable skips the cells that are lost to damage, because the forced removal drops those. After a failed read, it
// waits until the store knows whether the cell is lost.
func (f *Fencer) revertReadable(ctx context.Context, keys []string) error {
	for {
		damage := f.core.Store.Damage()
		keys = slices.DeleteFunc(keys, func(key string) bool { return f.isLost(key, damage) })
		err := f.resolveEach(ctx, keys, (*register.Shard).Revert)
		if err == nil || !f.core.Damaged() || core.Sleep(ctx, core.IdleInterval) != nil {
			return err
		}
	}
}

// isLost reports whether a key is in a hole, and unreadable.
func (f *Fencer) isLost(key string, damage []store.Damage) bool {
	includesKey := func(h store.Hole) bool { return h.After < key && (key <= h.UpTo || h.UpTo == "") }
	for _, d := range damage {
		if slices.ContainsFunc(d.Holes, includesKey) {
			_, _, err := f.core.Store.Load(key)
			return errors.Is(err, register.ErrUnreadable)
		}
	}
	return false
}

// SettleDead makes a quorum decide each write that this member considers dead.
func (f *Fencer) SettleDead(ctx context.Context) error {
	if !f.missedSeal() {
		return nil // skip the scan of all fenced cells
	}
	rewrite := func(shard *register.Shard, now register.Now, token uint64, key string) {
		shard.Rewrite(now, token, key, f.core.ExtendForSyncs(settleTimeout, 1))
	}
	parts := make([]int, register.FencedParts)
	for i := range parts {
		parts[i] = i
	}
	for after, more := "", true; more; {
		page, err := f.core.Store.FencedCells(ctx, parts, after, pageScanLimit, f.isDead)
		if err != nil {
			return err
		}
		dead := make([]string, len(page.Cells))
		for i := range page.Cells {
			dead[i] = page.Cells[i].Key
		}
		if err := f.resolveEach(ctx, dead, rewrite); err != nil {
			return err
		}
		after, more = page.Next, page.More
	}
	return nil
}

// taggedBatchSize is how many keys resolveEach processes at a time.
const taggedBatchSize = 256

// keyOperation begins an operation on a key at its shard.
type keyOperation func(shard *register.Shard, now register.Now, token uint64, key string)

// resolveEach runs an operation for each key, and fails unless all of them are done.
func (f *Fencer) resolveEach(ctx context.Context, keys []string, do keyOperation) error {
	for batch := range slices.Chunk(keys, taggedBatchSize) {
		results := make([]<-chan register.Result, len(batch))
		for i, key := range batch {
			d := f.replica.Driver(key)
			_, results[i] = d.Begin(func(shard *register.Shard, now register.Now, token uint64) { do(shard, now, token, key) })
		}
		for _, result := range results {
			select {
			case res := <-result:
				if res.Outcome != register.Done {
					return fmt.Errorf("resolve a former lock holder's write: %v", res.Outcome)
				}
			case <-ctx.Done():
				return ctx.Err()
			}
		}
	}
	return nil
}
