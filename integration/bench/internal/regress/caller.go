package regress

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"net/http"
	"sync"
	"time"

	"github.com/chord-plugin/chord-plugin/internal/harness/process"
)

// callTimeout is long, so that a busy machine does not turn a slow call into a refused one.
const callTimeout = 2 * time.Minute

// result is what one ring made of one run of a workload.
type result struct {
	calls        map[string]*outcomes // by the name of the call
	counts       map[string]int       // of work that the ring causes for its clients
	elapsed, cpu time.Duration
	// messages and bytes are the traffic between the members. With TLS, messages is 0.
	messages, bytes int64
}

// outcomes describes the calls of one name.
type outcomes struct {
	// latencies has a sample for each call, including the refused ones.
	latencies []time.Duration
	refused   int
	firstErr  error
}

// totals returns the latencies of all calls, and how many were refused.
func (r *result) totals() (latencies []time.Duration, refused int) {
	for _, o := range r.calls {
		latencies = append(latencies, o.latencies...)
		refused += o.refused
	}
	return latencies, refused
}

// perCall divides an amount by the number of calls.
func (r *result) perCall(amount int64) float64 {
	latencies, _ := r.totals()
	return float64(amount) / float64(len(latencies))
}

// countTraffic returns a function that reports the traffic between the members from now on.
func (r *ring) countTraffic() func() (messages, bytes int64) {
	messagesBefore, bytesBefore := r.cluster.Network.Traffic()
	return func() (messages, bytes int64) {
		messages, bytes = r.cluster.Network.Traffic()
		return messages - messagesBefore, bytes - bytesBefore
	}
}

// run starts all clients of a trial at once. Each runs its script once per round.
func (r *ring) run(ctx context.Context, t trial) (*result, error) {
	res := &result{calls: map[string]*outcomes{}, counts: map[string]int{}}
	var mu sync.Mutex
	record := func(name string, latency time.Duration, err error) {
		mu.Lock()
		defer mu.Unlock()
		o := cmp.Or(res.calls[name], &outcomes{})
		res.calls[name] = o
		o.latencies = append(o.latencies, latency)
		if err != nil {
			o.refused++
			o.firstErr = cmp.Or(o.firstErr, err)
		}
	}
	count := func(name string) {
		mu.Lock()
		defer mu.Unlock()
		res.counts[name]++
	}

	cpuBefore, err := process.TotalCPUTime(r.pids...)
	if err != nil {
		return nil, err
	}
	start := time.Now()
	var clients sync.WaitGroup
	for _, g := range t.workload.groups {
		if !g.script.needs.metBy(t.protocol, r.configuration) {
			continue
		}
		for i := range g.clients {
			clients.Go(func() {
				for range t.rounds {
					c := &caller{endpoint: r.endpoints[t.protocol], ctx: ctx, record: record, count: count, number: i, repetition: t.repetition}
					c.key = "own/" + rand.Text()
					g.script.run(c)
				}
			})
		}
	}
	clients.Wait()
	res.elapsed = time.Since(start)
	cpu, err := process.TotalCPUTime(r.pids...)
	res.cpu = cpu - cpuBefore
	return res, cmp.Or(ctx.Err(), err)
}

// caller runs a script once.
type caller struct {
	*endpoint
	ctx    context.Context
	record func(name string, latency time.Duration, err error)
	count  func(name string)
	// number distinguishes the clients of a group.
	number int
	// repetition is that of the trial.
	repetition int
	// key is a new key, and a prefix, that nobody else uses.
	key    string
	failed bool
}

// call makes a call and records its outcome. It does nothing after a failure, because a script's later calls
// depend on its earlier ones.
func (c *caller) call(name string, f func(ctx context.Context) error) {
	if c.failed {
		return
	}
	ctx, cancel := context.WithTimeout(c.ctx, callTimeout)
	defer cancel()
	start := time.Now()
	err := f(ctx)
	c.record(name, time.Since(start), err)
	c.failed = err != nil
}

// request calls a route of Consul's API.
func (c *caller) request(name, method, path string, body []byte) {
	c.call(name, func(ctx context.Context) error {
		req, err := http.NewRequestWithContext(ctx, method, c.url+path, bytes.NewReader(body))
		if err != nil {
			return err
		}
		return c.send(c.transport, req)
	})
}

// send reads the whole response to a request, and fails unless its status is 200.
func (c *caller) send(transport *http.Transport, req *http.Request) error {
	req.Header.Set("X-Consul-Token", c.token)
	resp, err := transport.RoundTrip(req)
	if err != nil {
		return err
	}
	defer func() { _ = resp.Body.Close() }() // the body has been read, or has failed
	body, err := io.ReadAll(resp.Body)
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %.200s", resp.Status, bytes.TrimSpace(body))
	}
	return err
}
