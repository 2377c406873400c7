package agent

import (
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	metrics "github.com/armon/go-metrics"

	"github.com/chord-plugin/chord-plugin/httpapi"
)

const (
	// A node keeps recentKept intervals of recentStep each, which is ten minutes of history.
	recentStep = 3 * time.Second
	recentKept = 200
	// maxEvents is the number of membership events that it keeps.
	maxEvents = 50
	// minLatency is the lower bound of the latency histogram, in ms. The histogram spans doublings powers
	// of two with bucketsPerDoubling buckets each, so that a quantile is off by at most 5%.
	minLatency         = .01
	bucketsPerDoubling = 8
	doublings          = 28
	// commitTime is the metric that holds the duration of a disk sync.
	commitTime = seriesPrefix + "store_commit_ms"
)

// recent keeps a compact history of a node's recent activity. The HTTP API and Hosted report requests to it,
// and it receives the store's sync times as a metrics sink.
type recent struct {
	metrics.BlackholeSink
	now func() time.Time

	mu      sync.Mutex
	began   time.Time // start of the current interval
	current httpapi.Moment
	// answered and synced hold the request and disk sync latencies of the current interval.
	answered, synced latencyHistogram
	moments          []httpapi.Moment // completed intervals
	events           []httpapi.Event
}

func newRecent(now func() time.Time) *recent { return &recent{now: now, began: now()} }

// observeRequest records a completed HTTP request or call of the host.
func (r *recent) observeRequest(kind string, code int, took time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.advance()
	switch kind {
	case kindRead:
		r.current.Reads++
	case kindWrite:
		r.current.Writes++
	case kindWait:
		r.current.Waits++
	default:
		return
	}
	if code >= 500 {
		r.current.Errors++
	}
	if kind != kindWait {
		r.answered.add(took.Seconds() * 1000)
	}
}

// AddSampleWithLabels implements metrics.MetricSink.
func (r *recent) AddSampleWithLabels(key []string, val float32, _ []metrics.Label) {
	if strings.Join(key, "_") != commitTime {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.advance()
	r.synced.add(float64(val))
}

// recordEvent records a membership event.
func (r *recent) recordEvent(what string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.events = append(r.events, httpapi.Event{At: r.now(), What: what})
	r.events = slices.Delete(r.events, 0, max(0, len(r.events)-maxEvents))
}

// advance closes the current interval if it is over, and appends an empty one for each idle interval since.
func (r *recent) advance() {
	over := int(r.now().Sub(r.began) / recentStep)
	if over <= 0 {
		return
	}
	r.began = r.began.Add(time.Duration(over) * recentStep)
	r.current.Answered, r.current.Synced = r.answered.summary(), r.synced.summary()
	r.moments = append(r.moments, r.current)
	r.moments = append(r.moments, make([]httpapi.Moment, min(over-1, recentKept))...)
	r.moments = slices.Delete(r.moments, 0, max(0, len(r.moments)-recentKept))
	r.events = slices.DeleteFunc(r.events, func(e httpapi.Event) bool { return r.began.Sub(e.At) > recentKept*recentStep })
	r.current, r.answered, r.synced = httpapi.Moment{}, latencyHistogram{}, latencyHistogram{}
}

// all returns the completed intervals.
func (r *recent) all() *httpapi.Recent {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.advance()
	return &httpapi.Recent{Until: r.began, Step: recentStep, Moments: append([]httpapi.Moment{}, r.moments...), Events: slices.Clone(r.events)}
}

// latencyHistogram counts durations in logarithmic buckets.
type latencyHistogram struct {
	count   int
	buckets [bucketsPerDoubling * doublings]int32
}

func (t *latencyHistogram) add(ms float64) {
	t.count++
	t.buckets[int(min(max(math.Log2(ms/minLatency)*bucketsPerDoubling, 0), float64(len(t.buckets)-1)))]++
}

func (t *latencyHistogram) summary() httpapi.Times {
	return httpapi.Times{Count: t.count, Half: t.quantile(.5), Most: t.quantile(.99)}
}

// quantile returns the latency in ms below which the given share of the samples falls.
func (t *latencyHistogram) quantile(share float64) float64 {
	left := int(math.Ceil(share * float64(t.count)))
	if left == 0 {
		return 0
	}
	for i, n := range t.buckets {
		if left -= int(n); left <= 0 {
			ms := minLatency * math.Exp2((float64(i)+.5)/bucketsPerDoubling)
			return math.Round(ms*1000) / 1000
		}
	}
	return 0
}
