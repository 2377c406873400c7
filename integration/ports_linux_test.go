package integration

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/harness/cluster"
)

const (
	// slowCallers is the number of connections per port that send the start of a request and then stall.
	slowCallers = 500
	// endlessCallers is the number of connections per port that send data without pause for endlessTime.
	endlessCallers = 16
	endlessTime    = time.Second
	// maxExtraMemory is how much memory all these connections may cost a member, in KiB.
	maxExtraMemory = 256 << 10
)

// TestSlowAndEndlessConnections checks that stalled and flooding connections to a member's ports cost it
// little memory and do not disturb other clients.
func TestSlowAndEndlessConnections(t *testing.T) {
	r := startRing(t, func(c *cluster.Config) { c.Members = 3 })
	m := r.Members[0]
	api, err := m.Client()
	require.NoError(t, err)
	resident := func() (kib int) {
		text, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", m.PID()))
		require.NoError(t, err)
		_, after, ok := bytes.Cut(text, []byte("VmRSS:"))
		require.True(t, ok)
		_, err = fmt.Sscan(string(after), &kib)
		require.NoError(t, err)
		return kib
	}
	works := func(what string) {
		ctx, cancel := context.WithTimeout(r.ctx, 10*time.Second)
		defer cancel()
		_, err := api.Put(ctx, "k", []byte(what), backend.PutOptions{})
		require.NoError(t, err, what)
	}
	works("before")
	before := resident()
	random := make([]byte, 64<<10)
	rand.NewChaCha8([32]byte{seed % 256}).Read(random)
	for addr, begin := range map[string]string{m.GossipAddr: "\x06\x83", m.MeshAddr: "\x00\x00", m.HTTPAddr: "PUT /v1/kv/k HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: chunked\r\n\r\n"} {
		var open []net.Conn
		for range slowCallers {
			c, err := net.Dial("tcp", addr)
			require.NoError(t, err)
			_, _ = c.Write([]byte(begin)[:2]) // the member may have rejected the connection
			open = append(open, c)
		}
		works("with stalled connections to " + addr)
		var wg sync.WaitGroup
		for range endlessCallers {
			wg.Go(func() {
				c, err := net.Dial("tcp", addr)
				if err != nil {
					return
				}
				defer c.Close()
				if c.SetDeadline(time.Now().Add(endlessTime)) != nil {
					return
				}
				_, err = c.Write([]byte(begin))
				for err == nil {
					_, err = fmt.Fprintf(c, "%x\r\n%s\r\n", len(random), random)
				}
			})
		}
		works("with flooding connections to " + addr)
		wg.Wait()
		require.Less(t, resident()-before, maxExtraMemory, addr)
		for _, c := range open {
			require.NoError(t, c.Close())
		}
	}
	require.NoError(t, r.WaitAlive(r.ctx))
	works("after")
}
