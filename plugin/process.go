package plugin

import (
	"context"
	"os"
	"time"

	"google.golang.org/grpc/connectivity"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/plugin/proto"
)

const (
	// callsTimeout is how long Close waits for pending calls after the backend has closed.
	callsTimeout = time.Second
	// exitTimeout is how long a plugin has to exit after its backend has closed. After that, the process is
	// killed.
	exitTimeout = closeBound + time.Second
	// maxCloseTimeout caps the time that a plugin may request for closing its backend.
	maxCloseTimeout = time.Hour
)

// hostCloseTimeout returns how long the host waits for a plugin to close, which is slightly longer than the
// plugin announced. The announced time is in milliseconds, and 0 selects the default.
func hostCloseTimeout(ms uint64) time.Duration {
	asked := time.Duration(min(ms, uint64(maxCloseTimeout.Milliseconds()))) * time.Millisecond
	return max(asked, closeBound) + time.Second
}

// killNow is the timeout that makes terminate kill the process immediately.
const killNow = 0

// supervise starts the goroutine that owns the process until it exits.
func (c *Client) supervise(l *link) {
	// This context is done when the process exits or Close cancels it.
	watching, closing := context.WithCancel(l.exited)
	c.closing = closing
	go func() {
		defer close(c.done)
		waitUntilBroken(watching, l.conn)
		if c.markGone("the plugin's process is gone") {
			c.keeper.Close()
			c.terminate(killNow)
		} else {
			c.terminate(exitTimeout)
		}
		c.batch.close()
		closing()
	}()
}

// connection is the part of grpc.ClientConn that reports its state.
type connection interface {
	GetState() connectivity.State
	WaitForStateChange(ctx context.Context, from connectivity.State) bool
}

// waitUntilBroken waits until a connection that has carried calls breaks, or ctx ends. gRPC detects a
// broken socket immediately, and a plugin never reappears on the same socket.
func waitUntilBroken(ctx context.Context, conn connection) {
	conn.WaitForStateChange(ctx, connectivity.Connecting) // gRPC lets calls through before it reports Ready.
	for conn.GetState() == connectivity.Ready && conn.WaitForStateChange(ctx, connectivity.Ready) {
	}
}

// markGone records why the plugin has become unusable. It returns false if a reason was already recorded.
func (c *Client) markGone(why string) bool {
	return c.gone.CompareAndSwap(nil, &why)
}

// terminate ends the process, killing it after timeout, and cleans up. It returns once the process has been
// reaped.
func (c *Client) terminate(timeout time.Duration) {
	if timeout == killNow {
		c.kill()
	}
	late := time.AfterFunc(timeout, c.kill)
	c.process.Kill()
	late.Stop()
	c.kill() // The context must be released in any case.
	c.renewals.close()
	_ = os.RemoveAll(c.socketDir)
}

// Done returns a channel that is closed when the plugin's process is gone, because it died or Close ended
// it. From then on calls fail with backend.Closed. Call Open to start another plugin.
func (c *Client) Done() <-chan struct{} { return c.done }

// PID returns the process ID of the plugin.
func (c *Client) PID() int { return c.pid }

// Close closes the plugin's backend, ends its process, and returns the error from closing the backend.
// Closing twice is not an error.
//
// Close waits until the process is gone. That takes a few seconds at most, because a plugin that does not
// exit by itself is killed. The exception is a plugin configured to do something first, such as leaving its
// ring. It gets the time that it announced, up to an hour.
func (c *Client) Close() error {
	var err error
	if c.markGone("the client was closed") {
		answered := make(chan struct{})
		defer func() { <-answered }() // All calls return once the process is gone.
		c.keeper.Close()
		ctx, cancel := context.WithTimeout(context.Background(), c.closeTimeout)
		_, err = c.rpc.Close(ctx, &proto.CloseRequest{})
		cancel()
		if err != nil {
			err = c.toBackendError(context.Background(), err, "", reads)
			if contextErr(ctx) != nil || backend.CodeOf(err) == backend.Closed {
				// The plugin is hung or dead, so there is nothing to wait for.
				c.kill()
			}
		}
		go func() {
			c.calling.Lock() // Wait until no call is in progress.
			close(answered)
			c.calling.Unlock()
		}()
		// A closed backend answers its pending calls. Give those answers time to arrive.
		late := time.NewTimer(callsTimeout)
		select {
		case <-answered:
		case <-late.C:
		}
		late.Stop()
		c.closing()
	}
	<-c.done
	return err
}
