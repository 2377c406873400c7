package vaultfleet

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// loadTimeout bounds each request of the load. After it, the outcome is indeterminate.
	loadTimeout = time.Second
	// loadPause is the interval between a writer's rounds.
	loadPause = 20 * time.Millisecond
	// maxReported limits how many violations a report describes. It counts all of them.
	maxReported = 10
	// verifiers is the number of concurrent readers in Lost.
	verifiers = 8
)

// KV is the mount path of the kv version 2 engine that holds the load's secrets.
const KV = "secret"

// Mount mounts KV and waits until it accepts writes.
func (f *Fleet) Mount(ctx context.Context, active *Server) error {
	if _, err := active.Must(ctx, f.Root, http.MethodPost, "sys/mounts/"+KV, map[string]any{"type": "kv", "options": map[string]any{"version": "2"}}); err != nil {
		return err
	}
	return f.wait(ctx, "the kv engine to accept writes", func(ctx context.Context) error {
		_, err := active.Must(ctx, f.Root, http.MethodPost, KV+"/data/first", map[string]any{"data": map[string]any{"n": 0}})
		return err
	})
}

// Load writes secrets through all servers in turn and checks for stale reads.
//
// In each round, a writer creates one new secret and updates its counter. The update uses check-and-set, so
// a write whose response was lost cannot take effect after later ones. The writer then reads the counter
// through another server. It is a violation if the counter is missing or older than the last acknowledged
// write.
type Load struct {
	fleet   *Fleet
	name    string
	stop    context.CancelFunc
	running sync.WaitGroup
	ignored atomic.Pointer[Server]

	mu         sync.Mutex
	asked      int
	answered   int
	acked      []secret
	last       time.Time // time of the last acknowledged write
	longest    time.Duration
	violations int
	logged     []string
}

// secret records an acknowledged write.
type secret struct {
	path string
	n    int
}

// Report summarizes a load.
type Report struct {
	// Asked counts all requests, and Answered counts the successful ones.
	Asked, Answered int
	// Acknowledged counts the acknowledged writes, and Secrets counts the distinct secrets that they wrote.
	Acknowledged, Secrets int
	// Gap is the longest interval without an acknowledged write.
	Gap time.Duration
	// Violations counts reads that were older than an acknowledged write. Said describes the first few.
	Violations int
	Said       []string

	name    string
	secrets []secret
}

// StartLoad starts the writers. Each load needs a unique name. The caller must call Stop.
func (f *Fleet) StartLoad(ctx context.Context, name string, writers int) *Load {
	ctx, cancel := context.WithCancel(ctx)
	l := &Load{fleet: f, name: name, stop: cancel, last: time.Now()}
	for i := range writers {
		w := &writer{load: l, index: i, counter: fmt.Sprintf("%s/%d/counter", name, i)}
		l.running.Go(func() { w.run(ctx) })
	}
	return l
}

// IgnoreReads discards the responses of one server to reads, until it is called with nil.
func (l *Load) IgnoreReads(s *Server) { l.ignored.Store(s) }

// WaitAcknowledged waits until n more writes are acknowledged.
func (l *Load) WaitAcknowledged(ctx context.Context, n int) error {
	enough := l.acknowledgements() + n
	return l.fleet.wait(ctx, fmt.Sprintf("%d more writes to be acknowledged", n), func(context.Context) error {
		if now := l.acknowledgements(); now < enough {
			return fmt.Errorf("%d writes to go", enough-now)
		}
		return nil
	})
}

func (l *Load) acknowledgements() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.acked)
}

// Stop stops the writers and returns their report.
func (l *Load) Stop() *Report {
	l.stop()
	l.running.Wait()
	l.mu.Lock()
	defer l.mu.Unlock()
	newest := map[string]int{}
	for _, s := range l.acked {
		newest[s.path] = max(newest[s.path], s.n)
	}
	r := &Report{Asked: l.asked, Answered: l.answered, Acknowledged: len(l.acked), Secrets: len(newest), Gap: l.longest, Violations: l.violations, Said: l.logged, name: l.name}
	for path, n := range newest {
		r.secrets = append(r.secrets, secret{path, n})
	}
	return r
}

// String returns a one-line summary.
func (r *Report) String() string {
	return fmt.Sprintf("%s: %d requests, %d successful; %d writes acknowledged, to %d secrets; longest gap %.1f s; %d stale reads",
		r.name, r.Asked, r.Answered, r.Acknowledged, r.Secrets, r.Gap.Seconds(), r.Violations)
}

// Lost reads every acknowledged secret through all servers in turn, and counts those that are missing or
// stale.
func (f *Fleet) Lost(ctx context.Context, r *Report) (lost int, err error) {
	var mu sync.Mutex
	var reading sync.WaitGroup
	next := make(chan secret)
	for i := range verifiers {
		reading.Go(func() {
			for s := range next {
				a, failed := f.read(ctx, f.Servers[(s.n+i)%len(f.Servers)], s.path)
				mu.Lock()
				switch {
				case failed != nil:
					err = failed
				case a.Status == http.StatusNotFound || a.OK() && int(a.Number("data", "data", "n")) < s.n:
					lost++
				case !a.OK():
					err = fmt.Errorf("read %s: status %d: %s", s.path, a.Status, a.Text)
				}
				mu.Unlock()
			}
		})
	}
	for _, s := range r.secrets {
		next <- s
	}
	close(next)
	reading.Wait()
	return lost, err
}

// read reads a secret through a server. It retries on a redirect, because a server that has just become a
// standby cannot forward requests yet.
func (f *Fleet) read(ctx context.Context, server *Server, path string) (a *Answer, err error) {
	late := f.wait(ctx, "a response for "+path, func(ctx context.Context) error {
		if a, err = server.Ask(ctx, f.Root, http.MethodGet, KV+"/data/"+path, nil); err == nil && a.Status == http.StatusTemporaryRedirect {
			return fmt.Errorf("read %s: status %d", path, a.Status)
		}
		return nil // other errors are reported, not retried
	})
	return a, errors.Join(err, late)
}

// writer is one client of a Load.
type writer struct {
	load    *Load
	index   int
	counter string // path of the counter

	round int
	// known reports whether version is the counter's current version.
	known     bool
	version   int
	attempted int // highest value sent
	acked     int // highest value acknowledged
}

func (w *writer) run(ctx context.Context) {
	pause := time.NewTicker(loadPause)
	defer pause.Stop()
	for ctx.Err() == nil {
		w.round++
		path := fmt.Sprintf("%s/%d/%d", w.load.name, w.index, w.round)
		if a := w.request(ctx, http.MethodPost, path, map[string]any{"data": map[string]any{"n": w.round}}); a != nil && a.OK() {
			w.load.acknowledged(secret{path, w.round})
		}
		if !w.known {
			w.read(ctx)
		}
		if w.known {
			w.updateCounter(ctx)
		}
		w.read(ctx)
		select {
		case <-pause.C:
		case <-ctx.Done():
		}
	}
}

// updateCounter sets the counter to the number of the round.
func (w *writer) updateCounter(ctx context.Context) {
	w.attempted = w.round
	w.known = false
	a := w.request(ctx, http.MethodPost, w.counter, map[string]any{"data": map[string]any{"n": w.round}, "options": map[string]any{"cas": w.version}})
	if a != nil && a.OK() {
		w.known, w.version, w.acked = true, int(a.Number("data", "version")), w.round
		w.load.acknowledged(secret{w.counter, w.round})
	}
}

// read reads the counter and checks it against the writer's own writes.
func (w *writer) read(ctx context.Context) {
	a := w.request(ctx, http.MethodGet, w.counter, nil)
	switch {
	case a == nil:
	case a.OK():
		n := int(a.Number("data", "data", "n"))
		if n < w.acked || n > w.attempted {
			w.load.violated("%s is %d, but %d was acknowledged and %d was the last attempted", w.counter, n, w.acked, w.attempted)
		}
		w.known, w.version = true, int(a.Number("data", "metadata", "version"))
	case a.Status == http.StatusNotFound && !strings.Contains(a.Text, "no handler"):
		if w.acked > 0 {
			w.load.violated("%s is missing, but %d was acknowledged", w.counter, w.acked)
		}
		w.known, w.version = true, 0
	}
}

// request sends a request to the next server in turn. It returns nil if there is no response.
func (w *writer) request(ctx context.Context, method, path string, body any) *Answer {
	l := w.load
	l.mu.Lock()
	s := l.fleet.Servers[(l.asked+w.index)%len(l.fleet.Servers)]
	l.asked++
	l.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, cmp.Or(l.fleet.cfg.RequestTimeout, loadTimeout))
	defer cancel()
	a, err := s.Ask(ctx, l.fleet.Root, method, KV+"/data/"+path, body)
	if err != nil || method == http.MethodGet && s == l.ignored.Load() {
		return nil
	}
	if a.OK() {
		l.mu.Lock()
		l.answered++
		l.mu.Unlock()
	}
	return a
}

func (l *Load) acknowledged(s secret) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.acked = append(l.acked, s)
	l.longest = max(l.longest, time.Since(l.last))
	l.last = time.Now()
}

func (l *Load) violated(format string, args ...any) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.violations++
	if len(l.logged) < maxReported {
		l.logged = append(l.logged, fmt.Sprintf(format, args...))
	}
}

// Check returns an error if there were violations. It also fails if no write was acknowledged, because the
// load then tested nothing.
func (r *Report) Check() error {
	switch {
	case r.Violations > 0:
		return fmt.Errorf("%d reads were older than an acknowledged write:\n%s", r.Violations, strings.Join(r.Said, "\n"))
	case r.Acknowledged == 0:
		return errors.New("no write was acknowledged")
	}
	return nil
}
