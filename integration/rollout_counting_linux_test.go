package integration

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/internal/harness/process"
)

const (
	countingClients = 4
	// countingPause is a client's pause after each request.
	countingPause = 20 * time.Millisecond
	// longestCall bounds an increment, including its repetitions after errors, unless it meets a copy that is cut off or frozen.
	longestCall = 5 * time.Second
)

// counting is the clients of a deployment, and what they have seen.
type counting struct {
	d      *deployment
	cancel context.CancelFunc
	wg     sync.WaitGroup

	mu   sync.Mutex
	step string
	// counts holds the results of the increments, and highest the largest of them.
	counts  map[int]bool
	highest int
	// unknown is the number of requests that have failed, and may have been applied.
	unknown int
	slowest time.Duration
	// slowestCall describes that call.
	slowestCall string
	faults      []string
}

func startCounting(d *deployment) *counting {
	ctx, cancel := context.WithCancel(context.Background())
	c := &counting{d: d, cancel: cancel, counts: map[int]bool{}}
	for range countingClients {
		c.wg.Go(func() {
			for ctx.Err() == nil {
				c.increment(ctx)
				time.Sleep(countingPause)
			}
		})
	}
	return c
}

// enter names what the orchestrator does from now on.
func (c *counting) enter(step string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.step = step
}

// increment sends requests to random copies until one succeeds. It gives up when ctx ends, but not during a request.
func (c *counting) increment(ctx context.Context) {
	c.mu.Lock()
	began, step, before := time.Now(), c.step, c.highest
	c.mu.Unlock()
	for timed := began; ; {
		p := c.d.anyServing()
		count, err := c.request(p, http.MethodPost)
		if p.awayUntil.Load() > timed.UnixNano() {
			timed = time.Now()
		}
		call := fmt.Sprintf("the call from %s to %s at %s, in %s", began.Format("15:04:05.000"), time.Now().Format("15:04:05.000"), p.name, step)
		c.record(call, time.Since(timed), before, count, err)
		if err == nil || ctx.Err() != nil {
			return
		}
		time.Sleep(countingPause)
	}
}

func (c *counting) request(p *pod, method string) (int, error) {
	ctx, cancel := context.WithTimeout(p.running, 2*longestCall)
	defer cancel()
	line, err := c.d.call(ctx, p, method, "/count")
	if err != nil {
		return 0, err
	}
	return strconv.Atoi(line)
}

// record checks the result of a request. before is the highest count that any client had seen when the call began.
func (c *counting) record(call string, took time.Duration, before, count int, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if took > c.slowest {
		c.slowest, c.slowestCall = took, call
	}
	switch {
	case errors.Is(err, syscall.ECONNREFUSED):
	case err != nil:
		c.unknown++
		c.d.t.Logf("%s, is repeated: %v", call, err)
	case c.counts[count] || count <= before:
		c.faults = append(c.faults, fmt.Sprintf("%s, returned %d after %d, so an increment was lost", call, count, c.highest))
	default:
		c.counts[count], c.highest = true, max(c.highest, count)
	}
}

// awaitProgress waits for further increments.
func (c *counting) awaitProgress(t *testing.T) {
	succeeded := func() int {
		c.mu.Lock()
		defer c.mu.Unlock()
		return len(c.counts)
	}
	want := succeeded() + 2*countingClients
	ctx, cancel := context.WithTimeout(t.Context(), readyTimeout)
	defer cancel()
	require.NoError(t, process.Wait(ctx, "the clients to count", func(context.Context) error {
		if succeeded() < want {
			return errors.New("no increment succeeds")
		}
		return nil
	}))
}

func (c *counting) stop() {
	c.cancel()
	c.wg.Wait()
}

// check stops the clients, and compares what they have seen with the count at each copy.
func (c *counting) check(t *testing.T) {
	c.stop()
	t.Logf("%d increments, and %d requests with an unknown outcome", len(c.counts), c.unknown)
	t.Logf("slowest call: %v, %s", c.slowest.Round(time.Millisecond), c.slowestCall)
	assert.Empty(t, c.faults)
	assert.LessOrEqual(t, c.slowest, longestCall)
	for _, p := range c.d.serving() {
		count, err := c.request(p, http.MethodGet)
		require.NoError(t, err, p.name)
		assert.GreaterOrEqual(t, count, c.highest, "increments were lost at %s", p.name)
		assert.LessOrEqual(t, count, len(c.counts)+c.unknown, "increments were repeated at %s", p.name)
	}
}
