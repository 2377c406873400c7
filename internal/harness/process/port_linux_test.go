package process

import (
	"net"
	"os/exec"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
)

// A child holds its parent's sockets between fork and exec, which must not keep an address busy.
func TestFreeAddrIsFreeWhileChildrenStart(t *testing.T) {
	// Before its first child, Go forks once to test the kernel, which FreeAddr cannot hold off.
	require.NoError(t, exec.Command("true").Run())

	var starter sync.WaitGroup
	t.Cleanup(starter.Wait)
	starter.Go(func() {
		for t.Context().Err() == nil {
			if err := exec.Command("true").Run(); err != nil {
				t.Error(err)
				return
			}
		}
	})
	for range 500 {
		addr, err := FreeAddr()
		require.NoError(t, err)
		tcp, err := net.Listen("tcp", addr)
		require.NoError(t, err)
		require.NoError(t, tcp.Close())
		udp, err := net.ListenPacket("udp", addr)
		require.NoError(t, err)
		require.NoError(t, udp.Close())
	}
}
