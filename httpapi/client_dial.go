package httpapi

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/chord-plugin/chord-plugin/internal/base/unixsock"
)

// redialPause is the delay between attempts to reach an agent that may be starting.
const redialPause = 25 * time.Millisecond

// dialer opens a client's connections.
type dialer struct {
	// socket is the path of the agent's unix socket, or "" for TCP.
	socket string
	// startDeadline returns the time until which the agent may still be starting.
	startDeadline func() time.Time
	connected     atomic.Bool
}

func newDialer(socket string, startWait time.Duration) *dialer {
	return &dialer{socket: socket, startDeadline: sync.OnceValue(func() time.Time { return time.Now().Add(startWait) })}
}

func (d *dialer) dial(ctx context.Context, network, addr string) (conn net.Conn, err error) {
	ctx, cancel := context.WithTimeout(ctx, max(time.Until(d.startDeadline()), 0)+dialTimeout)
	defer cancel()
	for {
		if d.socket != "" {
			conn, err = unixsock.Dial(ctx, d.socket)
		} else {
			conn, err = new(net.Dialer).DialContext(ctx, network, addr)
		}
		if err == nil {
			d.connected.Store(true)
			return conn, nil
		}
		starting := !d.connected.Load() && time.Now().Before(d.startDeadline()) && (errors.Is(err, syscall.ECONNREFUSED) || errors.Is(err, fs.ErrNotExist))
		// Linux returns EAGAIN while a socket's backlog is full, where TCP would wait.
		if busy := d.socket != "" && errors.Is(err, syscall.EAGAIN); !starting && !busy {
			return nil, err
		}
		select {
		case <-time.After(redialPause):
		case <-ctx.Done():
			return nil, err
		}
	}
}

// explainDrop adds advice to the error of a broken connection, if another user's socket may have dropped it. That
// happens once somebody has widened the permissions of the socket in a data directory.
func (c *Client) explainDrop(err error) error {
	if c.base.Scheme != unixScheme || !unixsock.Excludes(c.base.Host, os.Geteuid()) {
		return err
	}
	return fmt.Errorf("%w; the socket in a data directory refuses other users whatever its mode, so run the command as the user that runs the member, or as root", err)
}

// dialAdvice says what to do about a failure to connect.
func (c *Client) dialAdvice(err error) string {
	switch {
	case c.base.Scheme != unixScheme:
		return "start one there, or name another with " + addrSettings + " (a plugin with -data-dir)"
	case errors.Is(err, fs.ErrPermission):
		return "this user may not open the socket; run the command as the user that runs the member, or as root"
	case errors.Is(err, syscall.ECONNREFUSED):
		return "the process that created the socket has stopped; start the agent, or the plugin's host"
	}
	return "check the path, and that the agent or the plugin's host is running"
}
