package core

import (
	"context"
	"errors"

	"github.com/chord-plugin/chord-plugin/chord/internal/barrier"
)

// Flush waits until all writes submitted to the store are durable.
func (c *Core) Flush(ctx context.Context) error {
	if c.Store == nil {
		return nil
	}
	done := make(chan error, 1)
	c.Store.Commit(0, nil, func(_ uint64, err error) { done <- err })
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// AwaitDurable waits until everything that has been read from the store so far is durable.
func (c *Core) AwaitDurable(ctx context.Context) error {
	if !barrier.Holds(barrier.LoadDurable) {
		return nil
	}
	done := make(chan error, 1)
	c.Store.Barrier(func(err error) { done <- err })
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return errors.New("the disk did not sync in time")
	}
}
