package plugin

import (
	"context"
	"crypto/tls"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"github.com/chord-plugin/chord-plugin/plugin/proto"
)

const (
	// probeInterval is how often a host checks that its plugin answers.
	probeInterval = 2 * time.Second
	// hungIntervals is for how many intervals a probe may stay unanswered. Counting them, instead of reading a clock,
	// leaves out the time for which the host was paused along with its plugin.
	hungIntervals = 10
)

// Pinger is a backend that can tell whether it is deadlocked. ServeConfig.Open may return one.
type Pinger interface {
	// Ping returns at once unless the backend hangs. It must not wait for a disk or for other nodes, because a host kills
	// a plugin whose Ping takes 20 seconds.
	Ping()
}

// dialProbes returns a connection for the probes alone. On the host's other connection, they would queue behind calls
// that wait for a quorum.
func dialProbes(addr net.Addr, config *tls.Config) (*grpc.ClientConn, error) {
	return grpc.NewClient("passthrough:///plugin",
		grpc.WithTransportCredentials(credentials.NewTLS(config)),
		grpc.WithIdleTimeout(0),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, addr.Network(), addr.String())
		}))
}

// killIfHung probes the process until ctx ends, and kills it if it hangs.
func (c *process) killIfHung(ctx context.Context, l *link, interval time.Duration) {
	ticker := time.NewTicker(interval)
	defer ticker.Stop()
	rpc := proto.NewBackendClient(l.probes)
	probe := func(ctx context.Context) {
		_, _ = rpc.Info(ctx, &proto.InfoRequest{}, grpc.WaitForReady(true)) // An error is an answer too.
	}
	if awaitHang(ctx, ticker.C, probe) {
		c.hungFor.Store(int64(hungIntervals * interval))
		c.kill()
		_ = l.conn.Close() // A process that is stuck in the kernel does not close its end.
	}
}

// awaitHang calls probe now and at each tick, one call at a time. It returns true once a call has lasted for
// hungIntervals ticks, or false when ctx ends.
func awaitHang(ctx context.Context, ticks <-chan time.Time, probe func(context.Context)) bool {
	var probing sync.WaitGroup
	defer probing.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var pending atomic.Bool
	for missed := 0; missed < hungIntervals; {
		if pending.CompareAndSwap(false, true) {
			missed = 0
			probing.Go(func() {
				probe(ctx)
				pending.Store(false)
			})
		}
		select {
		case <-ticks:
		case <-ctx.Done():
			return false
		}
		if pending.Load() {
			missed++
		}
	}
	return true
}
