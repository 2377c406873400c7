package peers

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/chord-plugin/chord-plugin/internal/harness/process"
	"github.com/chord-plugin/chord-plugin/internal/testutil/measure"
)

const (
	// Each measurement is preceded by a warm-up of 1/warmUpDivisor of a slice. Slices shorter than
	// minWarmedSlice are smoke tests and get none.
	warmUpDivisor, minWarmedSlice = 4, 100 * time.Millisecond
	// idleSlices is the length of the idle measurement, in slices. It has to cover anti-entropy, which runs
	// about once a minute.
	idleSlices = 30
)

// bench holds the settings and the results of one run.
type bench struct {
	binary, dir string
	kinds       []kind
	workloads   []string
	rounds      int
	slice       time.Duration
	scale       float64
	progress    io.Writer
	results     results
	profiler    *profiler // nil unless profiling
}

// instance is a running system.
type instance struct {
	*system
	kind      kind
	completed map[string]bool // workloads completed since the system started
}

// run measures the selected workloads, round by round.
func (b *bench) run(ctx context.Context) error {
	b.results = results{}
	for round := range b.rounds {
		for i, s := range stages() {
			s.workloads = slices.DeleteFunc(s.workloads, func(w workload) bool {
				return w.mode == setupOnly || !slices.Contains(b.workloads, w.name)
			})
			if len(s.workloads) == 0 || s.once && round > 0 {
				continue
			}
			fmt.Fprintf(b.progress, "round %d of %d, %d members\n", round+1, b.rounds, s.members)
			if err := b.runStage(ctx, s, filepath.Join(b.dir, fmt.Sprintf("%d-%d", round, i)), round); err != nil {
				return err
			}
		}
	}
	return nil
}

// runStage runs each workload of a stage on one system after another, in an order that rotates between
// rounds.
func (b *bench) runStage(ctx context.Context, s stage, dir string, round int) (err error) {
	var all []*instance
	defer func() { err = errors.Join(err, closeAll(all), os.RemoveAll(dir)) }()
	if all, err = b.start(ctx, dir, s.members); err != nil {
		return err
	}
	for _, r := range all {
		if err := b.prepare(ctx, r, selfCheck.name); err != nil {
			return fmt.Errorf("%s: %w", r.kind.title, err)
		}
	}
	for n, w := range s.workloads {
		for _, r := range all {
			if err := b.prepare(ctx, r, w.needs); err != nil {
				return fmt.Errorf("%s, before %s: %w", r.kind.title, w.title, err)
			}
		}
		if w.mode == idle {
			if err := b.measureIdle(ctx, all, w); err != nil {
				return fmt.Errorf("%s: %w", w.title, err)
			}
			continue
		}
		for i := range all {
			r := all[(i+n+round)%len(all)]
			if w.skips(r.kind) {
				continue
			}
			if w.locks {
				if r.lockless {
					continue
				}
				if err := b.prepare(ctx, r, lockSetup.name); err != nil {
					return fmt.Errorf("%s, acquire a lock: %w", r.kind.title, err)
				}
			}
			m, err := b.measure(ctx, r, w)
			if err != nil {
				return fmt.Errorf("%s, %s: %w", r.kind.title, w.title, err)
			}
			if err := b.prepare(ctx, r, w.after); err != nil {
				return fmt.Errorf("%s, after %s: %w", r.kind.title, w.title, err)
			}
			r.completed[w.name] = true
			b.record(r, w, m)
		}
	}
	return nil
}

// start starts all systems concurrently. Even on error, it returns the ones that are running.
func (b *bench) start(ctx context.Context, dir string, members int) ([]*instance, error) {
	all := make([]*instance, len(b.kinds))
	errs := make([]error, len(b.kinds))
	var wg sync.WaitGroup
	for i, k := range b.kinds {
		wg.Go(func() {
			cfg := systemConfig{b.binary, filepath.Join(dir, k.name), members, b.profiler != nil}
			err := os.MkdirAll(cfg.dir, 0o700)
			var s *system
			if err == nil {
				s, err = k.start(ctx, cfg)
			}
			if err != nil {
				errs[i] = fmt.Errorf("start %s: %w", k.title, err)
				return
			}
			all[i] = &instance{system: s, kind: k, completed: map[string]bool{}}
		})
	}
	wg.Wait()
	return slices.DeleteFunc(all, func(r *instance) bool { return r == nil }), errors.Join(errs...)
}

func (b *bench) record(r *instance, w workload, m metrics) {
	b.results.add(w.name, r.kind.name, m)
	fmt.Fprintf(b.progress, "  %-52s %-16s %v\n", w.title, r.kind.title, m)
}

func closeAll(all []*instance) error {
	errs := make([]error, len(all))
	var wg sync.WaitGroup
	for i, r := range all {
		wg.Go(func() {
			if err := r.close(); err != nil {
				errs[i] = fmt.Errorf("stop %s: %w", r.kind.title, err)
			}
		})
	}
	wg.Wait()
	return errors.Join(errs...)
}

// prepare runs a prerequisite workload, unless it has already run.
func (b *bench) prepare(ctx context.Context, r *instance, needs string) error {
	if needs == "" || r.completed[needs] {
		return nil
	}
	w, ok := findWorkload(needs)
	if !ok {
		return fmt.Errorf("unknown workload %q", needs)
	}
	r.completed[needs] = true
	_, err := r.runJob(ctx, b.job(w))
	return err
}

func (b *bench) job(w workload) job {
	return job{Workload: w.name, Clients: w.clients, Slice: b.slice, Scale: b.scale}
}

// measure runs a workload on a system and records its latency and resource usage.
func (b *bench) measure(ctx context.Context, r *instance, w workload) (metrics, error) {
	if w.count == 0 && b.slice >= minWarmedSlice {
		s := b.job(w)
		s.Slice /= warmUpDivisor
		if _, err := r.runJob(ctx, s); err != nil {
			return metrics{}, err
		}
	}
	runtime.GC() // do not charge this system for the previous one's garbage
	if w.mode == killMember {
		return b.kill(ctx, r, w)
	}
	before, err := usageOf(r.members)
	if err != nil {
		return metrics{}, err
	}
	end := process.Peak(pids(r.members)...)
	profiled := b.profiler.begin(ctx, r.system, b.slice)
	besideEnded := b.runBeside(ctx, r, w)
	done, err := r.runJob(ctx, b.job(w))
	besideErr := besideEnded()
	memory, memoryErr := end()
	if err := errors.Join(err, besideErr, memoryErr, profiled()); err != nil {
		return metrics{}, err
	}
	after, err := usageOf(r.members)
	if err != nil {
		return metrics{}, err
	}
	if done.Retries > 0 {
		fmt.Fprintf(b.progress, "  %d operations were retried, for example after: %s\n", done.Retries, done.RetryError)
	}
	m := metricsOf(done)
	n := float64(done.Count())
	m[cpu] = measure.Millis(after.cpu-before.cpu) / n
	if w.beside != "" {
		m[gap] = measure.Millis(done.LongestGap)
	}
	m[disk] = float64(after.disk-before.disk) / n / float64(len(r.members))
	m[memoryMiB] = float64(memory) / (1 << 20)
	return m, nil
}

// runBeside starts the workload that runs beside w, if there is one. The function that it returns waits for that.
func (b *bench) runBeside(ctx context.Context, r *instance, w workload) (wait func() error) {
	var running errgroup.Group
	if other, ok := findWorkload(w.beside); ok {
		running.Go(func() error {
			_, err := r.runJob(ctx, b.job(other))
			return err
		})
	}
	return running.Wait
}

// kill runs a workload and kills a member halfway through.
func (b *bench) kill(ctx context.Context, r *instance, w workload) (metrics, error) {
	victim, err := r.victim(ctx)
	if err != nil {
		return nil, fmt.Errorf("choose a member to kill: %w", err)
	}
	killed := make(chan error, 1)
	timer := time.AfterFunc(b.slice/2, func() { killed <- syscall.Kill(r.members[victim].pid, syscall.SIGKILL) })
	defer timer.Stop()
	done, err := r.runJob(ctx, b.job(w))
	if err != nil {
		return nil, err
	}
	m := metricsOf(done)
	m[gap] = measure.Millis(done.LongestGap)
	return m, <-killed
}

// measureIdle measures all systems at once while they have no load.
func (b *bench) measureIdle(ctx context.Context, all []*instance, w workload) error {
	before := make([]usage, len(all))
	for i, r := range all {
		var err error
		if before[i], err = usageOf(r.members); err != nil {
			return err
		}
	}
	if measure.Sleep(ctx, idleSlices*b.slice); ctx.Err() != nil {
		return ctx.Err()
	}
	for i, r := range all {
		after, err := usageOf(r.members)
		if err != nil {
			return err
		}
		var sum int64
		for _, pid := range pids(r.members) {
			n, err := process.Memory(pid)
			if err != nil {
				return err
			}
			sum += n
		}
		n := float64(len(r.members))
		b.record(r, w, metrics{
			idleCPU:   100 * float64(after.cpu-before[i].cpu) / float64(after.at.Sub(before[i].at)) / n,
			memoryMiB: float64(sum) / n / (1 << 20),
		})
	}
	return nil
}
