package core

import (
	"context"

	"github.com/chord-plugin/chord-plugin/backend"
)

// Context returns a context that ends when the node fails or is closed.
func (c *Core) Context() context.Context { return c.ctx }

// Go starts a goroutine that Wait waits for. It must return when the node's context ends.
func (c *Core) Go(f func()) { c.wg.Go(f) }

// RunInBackground runs work that no caller waits for. Beyond a limit it runs in the calling goroutine, and
// once the node is closed it does not run.
func (c *Core) RunInBackground(work func()) { c.background.run(work) }

// Ready is closed once the node has a ring and serves.
func (c *Core) Ready() <-chan struct{} { return c.ready }

// MarkReady wakes the callers that wait for the node's first configuration.
func (c *Core) MarkReady() {
	c.mu.Lock()
	if c.failed == nil {
		c.reason = ""
	}
	c.mu.Unlock()
	close(c.ready)
}

// SetReason records why the node is not serving yet.
func (c *Core) SetReason(reason string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.failed == nil && c.State() == nil {
		c.reason = reason
	}
}

// Readiness returns why the node does not serve, and the error that it failed with, if any.
func (c *Core) Readiness() (reason string, failed error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.reason, c.failed
}

// Done is closed when the node has failed or was closed. Err then says why.
func (c *Core) Done() <-chan struct{} { return c.done }

// Err returns why the node failed, or nil.
func (c *Core) Err() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.failed
}

// Fail permanently stops the node's participation in the ring, so that the other nodes stop waiting for it.
// It may be called from any goroutine.
func (c *Core) Fail(err error) { c.fail(err, false) }

func (c *Core) fail(err error, removed bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.failed != nil || c.closed.Load() {
		return
	}
	c.failed, c.reason = err, err.Error()
	if removed {
		c.Log.Warn("this node is stopping because it is no longer a member", "reason", err)
	} else {
		c.Log.Error("this node has failed and stops serving", "reason", err)
	}
	c.stop()
	close(c.done)
	c.Go(func() { // closing the mesh or gossip may wait for the calling goroutine
		<-c.opened
		if c.Mesh != nil {
			c.Mesh.Close()
		}
		if c.Gossip != nil {
			c.Gossip.Close()
		}
		c.hooks.OnFail()
	})
}

// FailRemoved stops a node that was removed from the ring, or cannot return to it, and has to start again as
// a new member. Like Fail, it may be called from any goroutine.
func (c *Core) FailRemoved(reason string) { c.fail(c.NewRemovedError(reason), true) }

// MarkOpened ends the phase in which Open sets the core's fields. A failure during that phase closes
// the mesh and gossip only now.
func (c *Core) MarkOpened() { close(c.opened) }

// BeginClose ends the node's context and wakes all callers. It reports whether this is the first call,
// and returns the error that the node had failed with, if any.
func (c *Core) BeginClose() (first bool, failed error) {
	if c.closed.Swap(true) {
		return false, nil
	}
	c.mu.Lock()
	if failed = c.failed; failed == nil {
		c.reason = "stopping"
		close(c.done)
	}
	c.mu.Unlock()
	c.stop()
	return true, failed
}

// Closed reports whether the node is being closed, or has been.
func (c *Core) Closed() bool { return c.closed.Load() }

// Wait waits for the node's background work and goroutines. Call it after BeginClose.
func (c *Core) Wait() {
	c.background.close()
	c.wg.Wait()
}

// CheckOpen returns an error if the node was closed or has failed, or if ctx has ended.
func (c *Core) CheckOpen(ctx context.Context, key string) error {
	if c.closed.Load() {
		return backend.Errorf(backend.Closed, key, "this node was closed")
	}
	if err := c.Err(); err != nil {
		return backend.Errorf(backend.NotReady, key, "this node has stopped serving: %w", err)
	}
	if err := ctx.Err(); err != nil {
		return &backend.Error{Code: backend.Canceled, Key: key, Message: "the request timed out or was canceled before anything was sent", Cause: err}
	}
	return nil
}
