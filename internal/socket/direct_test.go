package socket

import (
	"bytes"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/net/nettest"
)

func pair(network, addr string) (dialled, accepted net.Conn, stop func(), err error) {
	l, err := Listen(network, addr)
	if err != nil {
		return nil, nil, nil, err
	}
	defer l.Close()
	if dialled, err = net.Dial(network, l.Addr().String()); err != nil {
		return nil, nil, nil, err
	}
	if accepted, err = l.Accept(); err != nil {
		dialled.Close()
		return nil, nil, nil, err
	}
	return Direct(dialled), accepted, func() { dialled.Close(); accepted.Close() }, nil
}

func connected(t *testing.T) (dialled, accepted net.Conn) {
	dialled, accepted, stop, err := pair("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	t.Cleanup(stop)
	return dialled, accepted
}

func TestIsAConn(t *testing.T) {
	path, err := nettest.LocalPath()
	require.NoError(t, err)
	for network, addr := range map[string]string{"tcp": "127.0.0.1:0", "unix": path} {
		t.Run(network, func(t *testing.T) {
			nettest.TestConn(t, func() (net.Conn, net.Conn, func(), error) { return pair(network, addr) })
		})
	}
}

func TestWriteOfMoreThanTheKernelHolds(t *testing.T) {
	a, b := connected(t)
	sent := make([]byte, 32<<20)
	_, _ = rand.NewChaCha8([32]byte{1}).Read(sent)

	// Nobody reads: the write says how far it came.
	require.NoError(t, a.SetWriteDeadline(time.Now().Add(50*time.Millisecond)))
	n, err := a.Write(sent)
	require.ErrorIs(t, err, os.ErrDeadlineExceeded)
	require.Less(t, n, len(sent))

	require.NoError(t, a.SetWriteDeadline(time.Time{}))
	wrote := make(chan error, 1)
	go func() {
		_, err := a.Write(sent[n:])
		a.Close()
		wrote <- err
	}()
	got, err := io.ReadAll(struct{ io.Reader }{b})
	require.NoError(t, err)
	require.NoError(t, <-wrote)
	require.True(t, bytes.Equal(sent, got), "%d bytes of %d, or others", len(got), len(sent))
}

// net/http tells a client that has left from a fault by these.
func TestErrorsAreThoseOfNet(t *testing.T) {
	a, b := connected(t)
	is := func(op string, cause, err error) {
		t.Helper()
		var failed *net.OpError
		require.ErrorAs(t, err, &failed)
		require.Equal(t, op, failed.Op)
		require.Equal(t, a.RemoteAddr(), failed.Addr)
		require.ErrorIs(t, err, cause)
	}
	n, err := a.Read(nil)
	require.Zero(t, n)
	require.NoError(t, err)

	_, err = a.Write([]byte{1, 2}) // who closes with bytes unread resets the connection
	require.NoError(t, err)
	_, err = b.Read(make([]byte, 1))
	require.NoError(t, err)
	require.NoError(t, b.Close())
	_, err = a.Read(make([]byte, 1))
	is("read", syscall.ECONNRESET, err)
	_, err = a.Write([]byte{1})
	is("write", syscall.EPIPE, err)

	require.NoError(t, a.Close())
	_, err = a.Read(make([]byte, 1))
	is("read", net.ErrClosed, err)
}
