package simnet

import (
	"context"
	"io"
	"net"
	"os"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

const delay = 10 * time.Millisecond

// pair is a connection from host a to host b.
type pair struct {
	net       *Network
	a, b      *Host
	near, far net.Conn
	cut       atomic.Bool
}

func withPair(t *testing.T, test func(*testing.T, *pair)) {
	synctest.Test(t, func(t *testing.T) {
		p := &pair{}
		p.net = New(func(Packet) (time.Duration, bool) { return delay, !p.cut.Load() })
		p.a, p.b = p.net.Host("a"), p.net.Host("b")
		l, err := p.b.Listen("127.0.0.2:0")
		require.NoError(t, err)
		p.near, err = p.a.Dial(t.Context(), l.Addr().String())
		require.NoError(t, err)
		p.far, err = l.Accept()
		require.NoError(t, err)
		test(t, p)
	})
}

func TestPartitionDelaysDataInOrder(t *testing.T) {
	withPair(t, func(t *testing.T, p *pair) {
		began := time.Now()
		for _, s := range []string{"a", "b", "c"} {
			p.cut.Store(s == "b")
			_, err := io.WriteString(p.near, s)
			require.NoError(t, err)
		}
		p.a.Kill()
		got, err := io.ReadAll(p.far)
		require.NoError(t, err)
		require.Equal(t, "abc", string(got))
		require.Equal(t, retransmitAfter+delay, time.Since(began))
	})
}

func TestFullWindowBlocksWriter(t *testing.T) {
	withPair(t, func(t *testing.T, p *pair) {
		require.NoError(t, p.near.SetDeadline(time.Now().Add(time.Second)))
		_, err := p.near.Write(make([]byte, window))
		require.NoError(t, err)
		_, err = p.near.Write([]byte{1})
		require.ErrorIs(t, err, os.ErrDeadlineExceeded)
	})
}

func TestPowerLossIsSilentUntilRestart(t *testing.T) {
	withPair(t, func(t *testing.T, p *pair) {
		p.b.PowerOff()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_, err := p.a.Dial(ctx, p.far.LocalAddr().String())
		require.ErrorIs(t, err, context.DeadlineExceeded)
		_, err = p.near.Write([]byte{1})
		require.NoError(t, err)

		p.net.Host("b")
		_, err = p.a.Dial(t.Context(), p.far.LocalAddr().String())
		require.ErrorIs(t, err, syscall.ECONNREFUSED)
		_, err = p.near.Write([]byte{1})
		require.NoError(t, err)
		_, err = p.near.Read([]byte{0})
		require.ErrorIs(t, err, syscall.ECONNRESET)
	})
}
