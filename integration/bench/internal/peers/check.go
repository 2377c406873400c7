package peers

import (
	"context"
	"fmt"
	"strings"
)

// check verifies that a system really implements the operations that are measured. Each attempt uses new
// keys, because a failed attempt may have been partly applied.
func check(ctx context.Context, c *client) error {
	prefix := fmt.Sprintf("check/%d/", c.rng.Uint64())
	a, b, none := prefix+"a", prefix+"b", prefix+"none"
	if err := c.store.Txn(ctx, []string{a, b}, []byte("both")); err != nil {
		return err
	}
	if err := c.holds(ctx, b, "both"); err != nil {
		return err
	}
	was, err := c.store.Get(ctx, a)
	if err != nil {
		return err
	}
	for _, swap := range []struct {
		key, value string
		index      uint64
		held       bool
	}{{a, "old", was.Index + 1, false}, {a, "new", 0, false}, {a, "next", was.Index, true}, {a, "again", was.Index, false}, {none, "old", was.Index, false}} {
		held, now, err := c.store.Swap(ctx, swap.key, []byte(swap.value), swap.index)
		if err != nil {
			return err
		}
		if held != swap.held {
			return fmt.Errorf("%w: swap %+v returned %v", errWrongResult, swap, held)
		}
		if now != nil {
			there, err := c.store.Get(ctx, swap.key)
			if err != nil {
				return err
			}
			if now.Index != there.Index || string(now.Value) != string(there.Value) {
				return fmt.Errorf("%w: swap %+v reported %q, but the key holds %q", errWrongResult, swap, now.Value, there.Value)
			}
		}
	}
	if err := c.holds(ctx, a, "next"); err != nil {
		return err
	}
	if err := c.holds(ctx, none, ""); err != nil {
		return err
	}
	if err := c.store.Put(ctx, b, []byte(strings.Repeat("b", valueSize))); err != nil {
		return err
	}
	if err := c.read(ctx, b, valueSize); err != nil {
		return err
	}
	return c.list(ctx, prefix, 2)
}

func (c *client) holds(ctx context.Context, key, value string) error {
	e, err := c.store.Get(ctx, key)
	if err == nil && (string(e.Value) != value || (e.Index == 0) != (value == "")) {
		err = fmt.Errorf("%w: key %q holds %q at index %d, want %q", errWrongResult, key, e.Value, e.Index, value)
	}
	return err
}
