package drivers

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/internal/host/hostsql"
)

// trapped is the value whose put springs a trap.
const trapped = "trapped"

var cancelRequest = []byte{0, 0, 0, 16, 4, 210, 22, 46}

// A trap makes a client hang up while the answer to its put is in the socket. The driver may read on once it has
// reacted, by setting a deadline in the past or by completing a request to cancel.
type trap struct {
	hangUp  func()
	reacted chan struct{}
	once    sync.Once
}

func (t *trap) release() { t.once.Do(func() { close(t.reacted) }) }

func (t *trap) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	c, err := new(net.Dialer).DialContext(ctx, network, addr)
	if err != nil {
		return nil, err
	}
	return &trapConn{Conn: c, trap: t}, nil
}

type trapConn struct {
	net.Conn
	*trap
	sprung, cancels bool
}

func (c *trapConn) Write(b []byte) (int, error) {
	c.sprung, c.cancels = bytes.Contains(b, []byte(trapped)), bytes.HasPrefix(b, cancelRequest)
	return c.Conn.Write(b)
}

func (c *trapConn) Read(b []byte) (int, error) {
	if c.cancels {
		defer c.release()
	}
	if c.sprung {
		raw, _ := c.Conn.(*net.UnixConn).SyscallConn()
		_ = raw.Read(func(fd uintptr) bool { // An error shows below.
			_, _, err := syscall.Recvfrom(int(fd), make([]byte, 1), syscall.MSG_PEEK)
			return err == nil
		})
		c.hangUp()
		<-c.reacted
	}
	return c.Conn.Read(b)
}

func (c *trapConn) SetDeadline(at time.Time) error {
	if !at.IsZero() && time.Until(at) <= 0 {
		defer c.release()
	}
	return c.Conn.SetDeadline(at)
}

func TestHangUpWhileTheAnswerWaits(t *testing.T) {
	for name, c := range map[string]struct {
		driver             driver
		succeeds, reverted bool
	}{
		"pgx 4":             {driver: version4, reverted: true},
		"pgx 5":             {driver: version5, reverted: true},
		"cancels and reads": {driver: patient, succeeds: true},
		"unknown":           {driver: unknown},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx, hangUp := context.WithCancel(t.Context())
			defer hangUp()
			h := startHost(t, c.driver, (&trap{hangUp: hangUp, reacted: make(chan struct{})}).dial)
			h.db.SetMaxIdleConns(0) // A goodbye follows even a success.
			require.NoError(t, h.put(t.Context(), "key", "old"))
			require.Equal(t, c.succeeds, h.put(ctx, "key", trapped) == nil)
			if !c.reverted {
				<-h.deposed
				require.Equal(t, trapped, h.stored("key"))
				return
			}
			require.Equal(t, "old", h.get("key"))
			h.await("the reversal", func() bool { return h.stored("key") == "old" })
			require.NoError(t, h.put(t.Context(), "key", "new"), "the term goes on")
		})
	}
}

// Clients hang up at about the time of the answer. Exactly the writes that have succeeded are read and stored.
func TestRandomHangUps(t *testing.T) {
	for name, driver := range map[string]driver{"pgx 4": version4, "pgx 5": version5} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			h := startHost(t, driver, new(net.Dialer).DialContext)
			believed, timeout := map[string]string{}, 5*time.Millisecond
			for i := range 1000 {
				key := fmt.Sprint(i)
				ctx, hangUp := context.WithTimeout(t.Context(), timeout/2+rand.N(timeout))
				if h.put(ctx, key, "new") == nil {
					believed[key] = "new"
					timeout -= timeout / 9
				} else {
					believed[key] = ""
					timeout += timeout / 8
				}
				hangUp()
				require.Equal(t, believed[key], h.get(key), h.agent.Tail(3))
			}
			for key, value := range believed {
				h.await("the reversal of "+key, func() bool { return h.stored(key) == value })
			}
			require.NoError(t, h.put(t.Context(), "key", "new"), "the term goes on")
		})
	}
}

func TestStatusWarnsOfIdleConnectionsOfPgx4(t *testing.T) {
	t.Parallel()
	const conns = 6
	h := startHost(t, version4, new(net.Dialer).DialContext)
	warns := func() bool {
		status, err := h.agent.Status(t.Context())
		return err == nil && status.Warnings != nil && strings.Contains(fmt.Sprint(*status.Warnings), "max_idle_connections")
	}
	h.db.SetMaxIdleConns(conns)
	func() {
		for range conns {
			rows, err := h.db.Query(hostsql.Get, "/", "key")
			require.NoError(t, err)
			defer rows.Close()
		}
	}()
	h.await("the warning", warns)
	h.db.SetMaxIdleConns(2)
	h.await("its end", func() bool { return !warns() })
}
