package helpers

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strconv"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/testutil/measure"
)

var transactWorkloads = []workload{
	{"transfer-1", "`Transact` between two of ten accounts, 1 caller", transfer(1)},
	{"transfer-48", "the same, 48 callers", transfer(48)},
}

const accounts = 10

// transfer has the callers move money between random accounts, and checks the total.
func transfer(callers int) func(context.Context, *ring, string, time.Duration) (figures, error) {
	return func(ctx context.Context, r *ring, prefix string, duration time.Duration) (figures, error) {
		load := measure.Load{Clients: callers, Duration: duration, Timeout: callTimeout}
		result, err := load.Run(ctx, func(ctx context.Context, caller, _ int) error {
			pair := rand.Perm(accounts)[:2]
			return backend.Transact(ctx, r.host(caller), backend.TxOptions{}, func(tx backend.Tx) error {
				if err := book(ctx, tx, fmt.Sprint(prefix, pair[0]), -1); err != nil {
					return err
				}
				return book(ctx, tx, fmt.Sprint(prefix, pair[1]), 1)
			})
		})
		if err != nil {
			return figures{}, err
		}
		return figuresOf(result), checkTotal(ctx, r.host(0), prefix)
	}
}

func book(ctx context.Context, tx backend.Tx, account string, amount int) error {
	e, err := tx.Get(ctx, account)
	if err != nil {
		return err
	}
	balance, err := add(e, amount)
	if err != nil {
		return err
	}
	return tx.Put(ctx, account, balance, backend.PutOptions{})
}

func checkTotal(ctx context.Context, store backend.Store, prefix string) error {
	total := 0
	for value, err := range backend.Values(ctx, store, prefix) {
		if err != nil {
			return err
		}
		balance, err := strconv.Atoi(string(value))
		if err != nil {
			return err
		}
		total += balance
	}
	if total != 0 {
		return fmt.Errorf("the accounts total %d instead of 0", total)
	}
	return nil
}
