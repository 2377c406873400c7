package kv

import (
	"context"
	"fmt"
	"strconv"

	"go.etcd.io/etcd/client/v3/concurrency"

	"github.com/chord-plugin/chord-plugin/backend"
)

// Bank is a Store whose client has a helper that runs a function in a transaction, and repeats it after a conflict.
type Bank interface {
	Store
	// Transfer moves one unit between two accounts. A missing key has a balance of 0.
	Transfer(ctx context.Context, from, to string) error
}

// Balance returns the balance that a value stands for.
func Balance(value []byte) (int, error) {
	if len(value) == 0 {
		return 0, nil
	}
	return strconv.Atoi(string(value))
}

// transfer reads both accounts, and then writes both.
func transfer(from, to string, get func(key string) ([]byte, error), put func(key, value string) error) error {
	accounts, balances := []string{from, to}, []int{-1, 1}
	for i, account := range accounts {
		value, err := get(account)
		if err != nil {
			return err
		}
		balance, err := Balance(value)
		if err != nil {
			return err
		}
		balances[i] += balance
	}
	for i, account := range accounts {
		if err := put(account, strconv.Itoa(balances[i])); err != nil {
			return err
		}
	}
	return nil
}

func (r *ring) Transfer(ctx context.Context, from, to string) error {
	member := r.next()
	store, ok := member.(backend.Transactional)
	if !ok {
		return fmt.Errorf("%T has no transactions", member)
	}
	return backend.Transact(ctx, store, backend.TxOptions{}, func(tx backend.Tx) error {
		get := func(key string) ([]byte, error) {
			e, err := tx.Get(ctx, key)
			if e == nil {
				return nil, err
			}
			return e.Value, nil
		}
		return transfer(from, to, get, func(key, value string) error { return tx.Put(ctx, key, []byte(value), backend.PutOptions{}) })
	})
}

func (e etcd) Transfer(ctx context.Context, from, to string) error {
	_, err := concurrency.NewSTM(e.Client, func(stm concurrency.STM) error {
		get := func(key string) ([]byte, error) { return []byte(stm.Get(key)), nil }
		return transfer(from, to, get, func(key, value string) error {
			stm.Put(key, value)
			return nil
		})
	}, concurrency.WithAbortContext(ctx))
	return err
}
