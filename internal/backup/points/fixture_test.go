package points

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"maps"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/internal/backup"
	"github.com/chord-plugin/chord-plugin/internal/backup/increment"
	"github.com/chord-plugin/chord-plugin/internal/backup/snapfile"
	"github.com/chord-plugin/chord-plugin/internal/base/sleep"
	"github.com/chord-plugin/chord-plugin/internal/format/jsonl"
)

const (
	testRingID       = "0123456789abcdef0123456789abcdef"
	testInterval     = 5 * time.Second
	snapshotInterval = 10 * time.Minute
	// tokenKey stands for a record in a state.
	tokenKey = "\x00token"
)

type state = map[string]string

func inMemory(write func(io.Writer) error) (func() io.Reader, error) {
	var b bytes.Buffer
	err := write(&b)
	return func() io.Reader { return bytes.NewReader(b.Bytes()) }, err
}

// A site runs the real schedules and chains of some nodes in virtual time, on a ring that is just a list of states.
type site struct {
	t    *testing.T
	dir  *backup.Directory
	jobs backup.LocalJobs
	// failing makes the target refuse increments.
	failing          atomic.Bool
	reads, snapshots atomic.Int32
	// listed counts the names that readers and pruning have got from ranges.
	listed atomic.Int32
	// beforePut and beforeRemove, if set before a node starts, can delay or fail each change of its target.
	beforePut, beforeRemove func(name string) error
	keep, keepDays          int // of the next node to start
	// maxChanges, unless it is 0, stands for the limit on the size of an increment.
	maxChanges int
	recipients backup.Recipients // of the next node to start
	registry   *backup.Registry  // of the node that was started last
	clockAhead time.Duration     // of the ring time

	mu sync.Mutex
	// A cursor is a position in history. Those below oldest are too old.
	history []state
	times   []time.Time
	oldest  int
}

func newSite(t *testing.T) *site {
	return &site{t: t, dir: backup.NewDirectory(t.TempDir()), history: []state{{"same": "", tokenKey: "0"}}, times: []time.Time{{}}, keep: 2}
}

// start starts a node that saves to a directory.
func (s *site) start(name string, dir backup.Store) (stop func()) {
	dir = countingStore{hookedStore{dir, s}, &s.listed}
	registry := &backup.Registry{Jobs: &s.jobs, Node: name}
	registry.SetOwn(ringadmin.SnapshotSchedule{Name: name, IntervalSeconds: snapshotInterval.Seconds(), IncrementSeconds: testInterval.Seconds()})
	s.registry = registry
	chain := &backup.Chain{Ring: s, Jobs: &s.jobs, Node: name, Interval: testInterval, Report: registry.SetIncrementError}
	chain.Admit = func(context.Context) error { return nil }
	chain.Use = func(_ context.Context, f func(backup.Store) error) error { return f(failingStore{dir, &s.failing}) }
	series := &backup.Series{Source: s.snapshot, Store: dir, Name: "chord.snap", NameRing: true, Keep: s.keep, KeepDays: s.keepDays}
	series.Recipients = s.recipients
	chain.Recipients = func(context.Context) (backup.Recipients, error) { return series.Recipients, nil }
	series.Ledger = &backup.Ledger{Jobs: &s.jobs, Job: backup.NodeLedger, Writer: name}
	schedule := &backup.Schedule{Jobs: &s.jobs, Node: name, Interval: snapshotInterval, Log: hclog.NewNullLogger()}
	schedule.Save = func(ctx context.Context) error {
		_, err := chain.Rebase(ctx, *series)
		return err
	}
	ctx, cancel := context.WithCancel(s.t.Context())
	var loops sync.WaitGroup
	for _, run := range []func(context.Context){registry.Run, schedule.Run, chain.Run} {
		loops.Go(func() { run(ctx) })
	}
	stop = func() {
		cancel()
		loops.Wait()
	}
	s.t.Cleanup(stop)
	s.wait(1100 * time.Millisecond) // so that no write coincides with a cut
	return stop
}

type hookedStore struct {
	backup.Store
	site *site
}

func (h hookedStore) Put(ctx context.Context, name string, overwrite bool, write func(io.Writer) error, check func(io.Reader) error) error {
	if h.site.beforePut != nil {
		if err := h.site.beforePut(name); err != nil {
			return err
		}
	}
	return h.Store.Put(ctx, name, overwrite, write, check)
}

func (h hookedStore) Remove(ctx context.Context, name string) error {
	if h.site.beforeRemove != nil {
		if err := h.site.beforeRemove(name); err != nil {
			return err
		}
	}
	return h.Store.Remove(ctx, name)
}

func isIncrement(name string) bool {
	_, ok := backup.ParseLink(name)
	return ok
}

type failingStore struct {
	backup.Store
	failing *atomic.Bool
}

func (f failingStore) Put(ctx context.Context, name string, overwrite bool, write func(io.Writer) error, check func(io.Reader) error) error {
	if f.failing.Load() {
		return errors.New("no space left")
	}
	return f.Store.Put(ctx, name, overwrite, write, check)
}

func (s *site) wait(d time.Duration) { require.NoError(s.t, sleep.For(s.t.Context(), d)) }

// work creates, overwrites and deletes keys for a while, and sometimes changes the token.
func (s *site) work(d time.Duration) {
	const pause = 10 * time.Second
	for range d / pause {
		s.wait(testInterval / 7)
		s.change()
		s.wait(pause - testInterval/7)
	}
}

// change creates one key, overwrites one, and deletes the one that it created three calls ago.
func (s *site) change() {
	s.mu.Lock()
	defer s.mu.Unlock()
	n := len(s.history)
	next := maps.Clone(s.history[n-1])
	next["counter"], next[fmt.Sprint("new/", n)], next[tokenKey] = fmt.Sprint(n), "v", fmt.Sprint(n/7)
	delete(next, fmt.Sprint("new/", n-3))
	s.history, s.times = append(s.history, next), append(s.times, time.Now())
}

func (s *site) stateAt(at time.Time) state {
	s.mu.Lock()
	defer s.mu.Unlock()
	i, _ := slices.BinarySearchFunc(s.times, at, time.Time.Compare)
	return s.history[i-1]
}

// breakFeed makes all cursors so far too old, as a forced removal does.
func (s *site) breakFeed() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.oldest = len(s.history)
	s.history, s.times = append(s.history, s.history[s.oldest-1]), append(s.times, time.Now())
}

// snapshot takes a second to get its cut, and longer than some increments to send it.
func (s *site) snapshot(ctx context.Context, use func(context.Context, io.Reader) error) error {
	s.snapshots.Add(1)
	_ = sleep.For(ctx, time.Second) // The next call reports a cancellation.
	info := &snapfile.Info{RingID: testRingID, Agent: "test", Time: time.Now()}
	keys := s.stateAt(info.Time)
	if err := sleep.For(ctx, 12*time.Second); err != nil {
		return err
	}
	var file bytes.Buffer
	records := []*jsonl.Entry{{Key: "token", Value: []byte(keys[tokenKey]), Record: true}}
	err := snapfile.WriteEntries(&file, info, records, func(take func(*jsonl.Entry) error) (err error) {
		for _, key := range slices.Sorted(maps.Keys(keys))[1:] {
			err = errors.Join(err, take(&jsonl.Entry{Key: key, Value: []byte(keys[key])}))
		}
		return err
	})
	return errors.Join(err, use(ctx, &file))
}

func (s *site) Health() *ringadmin.Status {
	return &ringadmin.Status{RingID: testRingID, Version: "test"}
}

func (s *site) Changes(_ context.Context, q backend.ChangesQuery) (*backend.ChangesResult, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	result := &backend.ChangesResult{Cursor: backend.Cursor(fmt.Sprint(len(s.history) - 1))}
	if q.Cursor == "" {
		return result, nil
	}
	from, _ := strconv.Atoi(string(q.Cursor))
	if from < s.oldest {
		return nil, backend.Errorf(backend.TooOld, "", "members were removed by force")
	}
	for n := from + 1; n < len(s.history); n++ {
		result.Keys = append(result.Keys, "counter", fmt.Sprint("new/", n), fmt.Sprint("new/", n-3))
	}
	slices.Sort(result.Keys)
	result.Keys = slices.Compact(result.Keys)
	return result, nil
}

func (s *site) ReadIncrement(ctx context.Context, since increment.Mark) (*increment.Increment, error) {
	s.reads.Add(1)
	changed, err := s.Changes(ctx, backend.ChangesQuery{Cursor: since.Cursor})
	if err != nil {
		return nil, err
	}
	if s.maxChanges > 0 && len(changed.Keys) > s.maxChanges {
		return nil, backend.Errorf(backend.TooOld, "", "too much has changed")
	}
	keys := s.stateAt(time.Now())
	token, _ := strconv.Atoi(keys[tokenKey])
	inc := &increment.Increment{At: time.Now().Add(-s.clockAhead), Next: increment.Mark{Cursor: changed.Cursor, Records: uint64(token + 1)}}
	if inc.Next.Records != since.Records {
		inc.Records = &backend.ListResult{Items: []backend.ListItem{{Name: "token", Entry: &backend.Entry{Value: []byte(keys[tokenKey])}}}}
	}
	for _, key := range changed.Keys {
		change := increment.Change{Key: key}
		if value, exists := keys[key]; exists {
			change.Entry = &backend.Entry{Value: []byte(value)}
		}
		inc.Changes = append(inc.Changes, change)
	}
	return inc, nil
}

func (s *site) catalog() *Catalog {
	files, err := s.dir.List(s.t.Context(), "")
	require.NoError(s.t, err)
	c, err := ChooseRing(Catalogs(s.dir, files), "", time.Time{})
	require.NoError(s.t, err)
	return c
}

// load returns the catalog that a command would use.
func (s *site) load(span Span) *Catalog {
	all, err := Load(s.t.Context(), countingStore{s.dir, &s.listed}, span)
	require.NoError(s.t, err)
	c, err := ChooseRing(all, "", time.Time{})
	require.NoError(s.t, err)
	return c
}

// countingStore counts the files that its ranges yield.
type countingStore struct {
	backup.Store
	listed *atomic.Int32
}

func (c countingStore) Range(ctx context.Context, after, before string) iter.Seq2[backup.File, error] {
	return func(yield func(backup.File, error) bool) {
		for f, err := range c.Store.Range(ctx, after, before) {
			c.listed.Add(1)
			if !yield(f, err) {
				return
			}
		}
	}
}

// A replica is a ring that gets merged files.
type replica struct {
	keys  state
	point *Point
	// loads counts the whole files.
	loads    int
	warnings []error
}

// moveTo applies a point.
func (r *replica) moveTo(t *testing.T, c *Catalog, p *Point, hold string) error {
	m := &Merger{Scratch: inMemory, Hold: hold, NeedsRecords: true, Progress: func(string) {}, Warn: func(err error) { r.warnings = append(r.warnings, err) }}
	merged, err := m.Merge(t.Context(), c, p)
	if err != nil {
		return err
	}
	if !merged.Info.HoldsChanges() {
		r.keys = state{}
		r.loads++
	}
	r.point = p
	_, err = snapfile.Read(merged.Open(), nil, func(e *jsonl.Entry) error {
		switch {
		case e.Record:
			r.keys[tokenKey] = string(e.Value)
		case e.Deleted:
			delete(r.keys, e.Key)
		default:
			r.keys[e.Key] = string(e.Value)
		}
		return nil
	})
	return err
}

func (r *replica) held() string {
	if r.point == nil {
		return ""
	}
	return r.point.ID
}

// restore restores a time, and requires that the result has existed at the time of its point.
func (s *site) restore(r *replica, at time.Time) error {
	span := Span{From: at, To: at}
	if r.point != nil {
		span.To = time.Time{}
	}
	c := s.load(span)
	c.SetHeld(r.held())
	p, err := c.Find(s.t.Context(), nil, at)
	if err == nil {
		err = r.moveTo(s.t, c, p, "")
	}
	if err == nil {
		require.Equal(s.t, s.stateAt(p.At), r.keys, p.File.Name)
	}
	return err
}

// follow updates a standby once.
func (s *site) follow(r *replica) {
	c := s.load(Span{})
	c.SetHeld(r.held())
	latest, err := c.Find(s.t.Context(), nil, time.Time{})
	require.NoError(s.t, err)
	if p := c.Settled(latest); p != nil {
		require.NoError(s.t, r.moveTo(s.t, c, p, "standby"))
		require.Equal(s.t, s.stateAt(p.At)[tokenKey], r.keys[tokenKey], "a standby holds the records of its point")
	}
}

// requireCurrent requires that the latest point has all writes, and that nothing is reported.
func (s *site) requireCurrent(r *replica) {
	require.NoError(s.t, s.restore(r, time.Time{}))
	require.Equal(s.t, s.stateAt(time.Now()), r.keys)
	require.Empty(s.t, backup.DiagnoseIncrements(s.registry.Increments()))
}

// remove deletes the file of the point at a position.
func (s *site) remove(i int) {
	require.NoError(s.t, s.dir.Remove(s.t.Context(), s.catalog().points[i].File.Name))
}
