package peers

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"

	"github.com/chord-plugin/chord-plugin/integration/bench/internal/kv"
)

const (
	popularKeys, popularSize = 1000, 1024
	accounts                 = 10
)

// popular writes two of popularKeys keys with a Zipf distribution.
func popular(ctx context.Context, c *client) error {
	zipf := rand.NewZipf(c.rng, 1.1, 1, popularKeys-1)
	var keys []string
	for len(keys) < 2 {
		keys = slices.Compact(append(keys, fmt.Sprint("popular/", zipf.Uint64())))
	}
	return c.store.Txn(ctx, keys, c.value(popularSize))
}

func accountOf(n int) string { return fmt.Sprint("accounts/", n) }

// transfer moves a unit between two random accounts.
func transfer(ctx context.Context, c *client) error {
	pair := c.rng.Perm(accounts)
	return c.store.(kv.Bank).Transfer(ctx, accountOf(pair[0]), accountOf(pair[1]))
}

// audit checks that the transfers have neither made nor lost a unit.
func audit(ctx context.Context, c *client) error {
	total := 0
	for n := range accounts {
		e, err := c.store.Get(ctx, accountOf(n))
		if err != nil {
			return err
		}
		balance, err := kv.Balance(e.Value)
		if err != nil {
			return fmt.Errorf("%w: %w", errWrongResult, err)
		}
		total += balance
	}
	if total != 0 {
		return fmt.Errorf("%w: the accounts total %d instead of 0", errWrongResult, total)
	}
	return nil
}
