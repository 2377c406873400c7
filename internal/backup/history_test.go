package backup

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"filippo.io/age"
	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/backup/snapfile"
)

const (
	simInterval = 100 * time.Second
	simPoll     = simInterval / retryDivisor
	simEvents   = 50
	simRings    = 3
)

var historySeeds = flag.Int("seeds", 24, "number of seeds for TestHistories")

// history is a number of rings whose schedules write to one bucket. One goroutine runs all their steps.
type history struct {
	*testing.T
	rng        *rand.Rand
	keep       int
	limit      int // of the ledgers
	recipients Recipients
	rings      []*simRing
	objects    map[string]*object
	serial     int
	// locked makes all deletions fail.
	locked bool
}

// simRing is a ring with two nodes and a command.
type simRing struct {
	id, name, restoredDisks string
	jobs                    LocalJobs
	keys                    int
	snapshot                []byte
	// inherited holds the files from before this copy of a ring was made, if it cannot tell them from its own.
	inherited map[*object]bool
	processes [3]*process
	// lastRegular maps each save to the start of the last regular one up to it.
	lastRegular map[saveID]time.Time
	// warnings holds the last warning of each series.
	warnings map[string]string
}

type saveID struct {
	node  string
	began int64
}

func (r *simRing) mayDelete(o *object) bool { return o.ring == r || r.inherited[o] }

// process is a node or a command, from its start to its end.
type process struct {
	history  *history
	ring     *simRing
	ctx      context.Context
	crash    context.CancelFunc
	schedule *Schedule
	// wake is the time of the next step, and busy is set during one.
	wake   time.Time
	busy   bool
	fault  fault
	skew   time.Duration
	cutOff atomic.Bool
	// extra is set if the current save is outside the interval.
	extra bool
}

// noteSave sets extra for a save that begins now.
func (p *process) noteSave() {
	previous := p.schedule.seen
	regular, ok := p.ring.lastRegular[saveID{previous.SavedBy, previous.Saved.UnixNano()}]
	if !ok {
		regular = previous.Saved
	}
	p.extra = time.Since(regular) < simInterval
	if !p.extra {
		regular = time.Now()
	}
	p.ring.lastRegular[saveID{p.schedule.Node, time.Now().UnixNano()}] = regular
}

func (p *process) JobState(ctx context.Context, job string) (*backend.Entry, error) {
	if ctx.Err() != nil || p.cutOff.Load() {
		return nil, backend.ErrNoQuorum
	}
	return p.ring.jobs.JobState(ctx, job)
}

func (p *process) SwapJobState(ctx context.Context, job string, state []byte, index uint64) error {
	if ctx.Err() != nil || p.cutOff.Load() {
		return backend.ErrNoQuorum
	}
	return p.ring.jobs.SwapJobState(ctx, job, state, index)
}

// start starts or restarts a process, with or without encryption.
func (h *history) start(r *simRing, i int) {
	p, name := &process{history: h, ring: r}, fmt.Sprint(i)
	p.ctx, p.crash = context.WithCancel(h.Context())
	jobs := Scope{Jobs: p, RingName: r.name, RestoredDisks: r.restoredDisks}
	jobs.RecordLabel(p.ctx)
	if h.rng.IntN(2) == 0 {
		jobs.RestoredDisks = "" // The operator has removed the setting, and restarted the node.
	}
	series := &Series{
		Source: func(ctx context.Context, use func(context.Context, io.Reader) error) error {
			return use(ctx, bytes.NewReader(r.snapshot))
		},
		Store: bucket{process: p}, Ledger: &Ledger{Jobs: jobs, Job: NodeLedger, Writer: name, limit: h.limit},
		Name: "chord.snap", NameRing: true, Keep: h.keep,
	}
	if h.rng.IntN(4) == 0 {
		series.Recipients = h.recipients
	}
	p.schedule = &Schedule{Jobs: jobs, Node: name, Interval: simInterval, Log: hclog.NewNullLogger()}
	p.schedule.Save = func(ctx context.Context) error {
		p.noteSave()
		saved, err := series.saveAt(ctx, time.Now().UTC().Add(p.skew))
		r.warnings[series.Name] = fmt.Sprint(saved.Warning)
		return err
	}
	if i == len(r.processes)-1 {
		series.Name, series.NameRing, series.Ledger.Job = "command.snap", false, CommandLedger
		p.schedule.Jobs, p.schedule.Ring = &LocalJobs{}, jobs
	}
	r.processes[i] = p
}

func (h *history) addRing(r *simRing, keys int) {
	r.warnings = map[string]string{}
	h.setKeys(r, keys)
	for i := range r.processes {
		h.start(r, i)
	}
	if h.rings = append(h.rings, r); len(h.rings) > simRings { // a disaster
		h.rings = h.rings[1:]
	}
}

func (h *history) setKeys(r *simRing, keys int) {
	r.keys, r.snapshot = keys, snapshotWith(h.T, snapfile.Info{RingID: r.id, RingName: r.name}, keys).Bytes()
}

func (h *history) add(name string, r *simRing) *object {
	h.serial++
	h.objects[name] = &object{name: name, ring: r, serial: h.serial, keys: r.keys}
	return h.objects[name]
}

func (h *history) count(match func(*object) bool) (n int) {
	for _, o := range h.objects {
		if match(o) {
			n++
		}
	}
	return n
}

// pass runs all processes for a time, and restarts those that crash.
func (h *history) pass(d time.Duration) {
	for end := time.Now().Add(d); time.Now().Before(end); <-time.After(simPoll) {
		for _, r := range h.rings {
			for i, p := range &r.processes {
				if p.busy || time.Now().Before(p.wake) {
					continue
				}
				p.busy = true
				pause, err := p.schedule.step(p.ctx)
				if err != nil {
					require.True(h, errors.Is(err, errInjected), "%v", err)
					pause = p.schedule.RetryDelay()
				}
				p.busy, p.wake = false, time.Now().Add(pause)
				if p.ctx.Err() != nil {
					h.start(r, i)
				}
			}
		}
	}
}

// copyRing starts a ring from the disks of another, with the same settings or with one that differs.
func (h *history) copyRing(from *simRing) {
	r := &simRing{id: from.id, name: from.name, restoredDisks: from.restoredDisks, inherited: map[*object]bool{}}
	r.jobs.states, r.lastRegular = maps.Clone(from.jobs.states), maps.Clone(from.lastRegular)
	switch h.rng.IntN(3) {
	case 0:
		r.name = fmt.Sprint("copy", h.rng.Uint32())
	case 1:
		r.restoredDisks = fmt.Sprint(h.rng.Uint32())
	}
	indistinct := r.name == from.name && r.restoredDisks == from.restoredDisks
	for _, o := range h.objects {
		r.inherited[o] = (indistinct && from.mayDelete(o)) || o.untagged
	}
	h.addRing(r, from.keys)
}

// saveAsOlderVersion acts like a node of 0.4.0 that takes a turn.
func (h *history) saveAsOlderVersion(r *simRing) {
	now := time.Now().UTC()
	o := h.add(fmt.Sprintf("chord-%s-%s.snap", r.id, now.Format(StampLayout)), r)
	o.verified, o.untagged = true, true
	index, err := readJob(h.Context(), &r.jobs, job, new(state))
	require.NoError(h, err)
	require.NoError(h, writeJob(h.Context(), &r.jobs, job, state{Saved: now, SavedBy: "old"}, index))
	<-time.After(simPoll)
}

// hasOlderVersion reports whether a ring has nodes of 0.4.0. No copy does, because untagged files do not say which
// copy has written them.
func (r *simRing) hasOlderVersion() bool { return r.inherited == nil }

// heal ends all faults and pauses.
func (h *history) heal() {
	h.locked = false
	for _, r := range h.rings {
		for _, p := range r.processes {
			p.fault, p.wake = noFault, time.Time{}
		}
	}
}

// restore replaces a ring's data, and expects a snapshot of it long before the next interval.
func (h *history) restore(r *simRing) {
	h.heal()
	h.pass(claimTimeout + simPoll)
	h.setKeys(r, r.keys+1)
	require.NoError(h, MarkRestore(h.Context(), &r.jobs))
	serial := h.serial
	h.pass((headStartPolls + 2) * simPoll)
	for _, series := range []string{"chord", "command"} {
		require.NotZero(h, h.count(func(o *object) bool {
			return o.ring == r && o.series() == series && o.serial > serial && o.keys == r.keys
		}), "the restore has made no snapshot of %s due", series)
	}
}

func (h *history) newRing() {
	id := fmt.Sprintf("%08x", h.rng.Uint32())
	h.addRing(&simRing{id: id, name: "prod", lastRegular: map[saveID]time.Time{}}, 0)
}

func (h *history) event() {
	r := h.rings[h.rng.IntN(len(h.rings))]
	i := h.rng.IntN(len(r.processes))
	switch n := h.rng.IntN(20); {
	case n < 7:
		r.processes[i].fault = fault(1 + h.rng.IntN(int(faults)-1))
	case n < 9:
		h.start(r, i)
	case n < 11: // down for a while
		h.start(r, i)
		r.processes[i].wake = time.Now().Add(2 * simInterval)
	case n < 12:
		r.processes[i].skew = time.Duration(h.rng.IntN(3)-1) * 1000 * time.Hour
	case n < 13:
		h.locked = !h.locked
	case n < 15:
		h.restore(r)
	case n < 16:
		h.copyRing(r)
	case n < 17 && h.rng.IntN(2) == 0:
		h.newRing()
	case n < 18 && r.hasOlderVersion():
		h.saveAsOlderVersion(r)
	default:
		h.setKeys(r, h.rng.IntN(8))
	}
}

// checkPruned fails if a series has too few files, or too many without a warning.
func (h *history) checkPruned(r *simRing, series string) {
	files := h.count(func(o *object) bool { return o.ring == r && o.series() == series })
	if h.limit > 0 && strings.Contains(r.warnings[series+".snap"], "no longer pruned") {
		require.GreaterOrEqual(h, files, h.keep)
	} else {
		require.Equal(h, h.keep, files, "files of %s pile up", series)
	}
}

// TestHistories runs seeded histories of saves, failures, takeovers, restarts, wrong clocks, older versions, copies,
// disasters and restores. These properties hold:
//
//   - A ring deletes only files that it has written, or that predate it if it is a copy and cannot know that.
//   - It deletes a verified file only if it has Keep newer verified ones, and it overwrites none.
//   - A save outside the interval is not among those Keep, and displaces only the surplus of its own kind.
//   - An empty ring saves nothing, and a restore makes a snapshot due.
//   - A file is encrypted if, and only if, its name says so.
//   - Once the faults have ended, exactly Keep files of each series remain, unless a warning says that a full
//     ledger has left some behind.
func TestHistories(t *testing.T) {
	key, err := age.GenerateHybridIdentity()
	require.NoError(t, err)
	seeds := *historySeeds
	if testing.Short() {
		seeds /= 4
	}
	for seed := range uint64(seeds) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h := &history{T: t, rng: rand.New(rand.NewPCG(seed, 0)), objects: map[string]*object{}}
				h.keep, h.recipients = 1+h.rng.IntN(4), Recipients{key.Recipient()}
				if seed%3 == 2 {
					h.limit = fewRuns / 2
				}
				h.newRing()
				for range simEvents {
					h.event()
					h.pass(time.Duration(h.rng.Int64N(int64(simInterval))))
				}
				h.heal()
				for _, r := range h.rings {
					h.setKeys(r, 1)
				}
				h.pass(time.Duration(h.keep+3) * simInterval)
				for _, r := range h.rings {
					h.checkPruned(r, "chord")
					h.checkPruned(r, "command")
				}
			})
		})
	}
}
