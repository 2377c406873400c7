package backup

import (
	"context"
	"fmt"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
)

// fakeRing holds the state of one job, and logs the snapshots of its nodes.
type fakeRing struct {
	t  *testing.T
	mu sync.Mutex
	// down makes every access to the state fail.
	down  bool
	state *backend.Entry
	saves []string
}

func (r *fakeRing) JobState(ctx context.Context, name string) (*backend.Entry, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.down || ctx.Err() != nil {
		return nil, backend.ErrNoQuorum
	}
	if name != job {
		return nil, nil
	}
	return r.state, nil
}

func (r *fakeRing) SwapJobState(_ context.Context, _ string, state []byte, index uint64) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.state != nil && r.state.ModifyIndex != index {
		return backend.ErrConflict
	}
	r.state = &backend.Entry{Value: state, ModifyIndex: index + 1}
	return nil
}

func (r *fakeRing) setDown(down bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.down = down
}

// start runs an hourly schedule whose saves call work, if it is not nil. stop acts like a crash, because a
// canceled schedule cannot release its claim.
func (r *fakeRing) start(name string, work func(ctx context.Context) error) (s *Schedule, stop func()) {
	s = &Schedule{Jobs: r, Node: name, Interval: time.Hour, Log: hclog.NewNullLogger(), Save: func(ctx context.Context) error {
		if work != nil {
			if err := work(ctx); err != nil {
				return err
			}
		}
		r.mu.Lock()
		defer r.mu.Unlock()
		r.saves = append(r.saves, name)
		return nil
	}}
	ctx, cancel := context.WithCancel(r.t.Context())
	go s.Run(ctx)
	synctest.Wait()
	return s, func() { cancel(); synctest.Wait() }
}

// expect lets d pass, and checks which nodes have saved since the last call.
func (r *fakeRing) expect(d time.Duration, want ...string) {
	r.t.Helper()
	<-time.After(d)
	synctest.Wait()
	r.mu.Lock()
	defer r.mu.Unlock()
	require.Equal(r.t, want, r.saves)
	r.saves = nil
}

// takes returns a save that lasts for d.
func takes(d time.Duration) func(context.Context) error {
	return func(ctx context.Context) error {
		select {
		case <-time.After(d):
		case <-ctx.Done():
		}
		return ctx.Err()
	}
}

func TestSchedule(t *testing.T) {
	for name, test := range map[string]func(*testing.T, *fakeRing){
		"one node saves for the ring, also if that takes long": func(t *testing.T, r *fakeRing) {
			r.start("a", takes(5*time.Minute))
			b, _ := r.start("b", nil)
			r.start("c", nil)
			r.expect(150*time.Minute, "a", "a", "a")
			require.Equal(t, time.Now().Add(-30*time.Minute).Unix(), b.Latest())
		},
		"restarts neither repeat nor postpone a snapshot": func(t *testing.T, r *fakeRing) {
			_, stop := r.start("a", nil)
			r.expect(0, "a")
			for range 5 {
				stop()
				_, stop = r.start("a", nil)
				r.expect(11 * time.Minute)
			}
			r.expect(5*time.Minute, "a")
		},
		"another node takes over from one that is down, and continues": func(t *testing.T, r *fakeRing) {
			_, stop := r.start("a", nil)
			r.start("b", nil)
			stop()
			r.expect(61*time.Minute, "a", "b")
			r.start("a", nil)
			r.expect(time.Hour, "b")
		},
		"the claim of a crashed node times out": func(t *testing.T, r *fakeRing) {
			_, stop := r.start("a", takes(time.Minute))
			r.start("b", nil)
			stop()
			r.expect(claimTimeout+maxPoll, "b")
		},
		"the claim of a node with a hung disk lapses": func(t *testing.T, r *fakeRing) {
			r.start("a", takes(1000*time.Hour))
			r.start("b", nil)
			r.expect(62*time.Minute, "b")
		},
		"another node takes over from one with a full disk": func(t *testing.T, r *fakeRing) {
			full := time.Now().Add(time.Minute)
			a, _ := r.start("a", func(context.Context) error {
				if time.Now().After(full) {
					return syscall.ENOSPC
				}
				return nil
			})
			r.start("b", nil)
			r.expect(61*time.Minute, "a", "b")
			r.expect(time.Hour, "b")
			require.EqualValues(t, 1, a.Failures())
		},
		"a lost quorum is a failure only when a snapshot is due": func(t *testing.T, r *fakeRing) {
			a, _ := r.start("a", nil)
			r.setDown(true)
			r.expect(59*time.Minute, "a")
			require.Zero(t, a.Failures())
			r.expect(2 * time.Minute)
			require.EqualValues(t, 1, a.Failures())
			r.setDown(false)
			r.expect(6*time.Minute, "a")
		},
		"a save that meets a restore is repeated within a minute": func(t *testing.T, r *fakeRing) {
			restored := time.Now().Add(time.Second)
			r.start("a", func(context.Context) error {
				if time.Now().Before(restored) {
					return fmt.Errorf("save: %w", backend.ErrNotReady)
				}
				return nil
			})
			r.expect(time.Minute, "a")
		},
		"a save is recorded once the quorum is back": func(t *testing.T, r *fakeRing) {
			r.start("a", takes(time.Second))
			r.setDown(true)
			r.expect(time.Minute, "a")
			r.setDown(false)
			r.expect(58 * time.Minute)
			r.expect(2*time.Minute, "a")
		},
		"the first keys are saved at once, and again when their writer has finished": func(t *testing.T, r *fakeRing) {
			filled := time.Now().Add(3*time.Hour + time.Second)
			a, _ := r.start("a", func(context.Context) error {
				if time.Now().Before(filled) {
					return ErrEmpty
				}
				return nil
			})
			r.setDown(true) // as for a restore
			r.expect(time.Hour)
			r.setDown(false)
			r.expect(2 * time.Hour)
			require.Zero(t, a.Failures())
			r.expect(maxPoll, "a")
			r.expect(a.RetryDelay(), "a")
			r.expect(59 * time.Minute)
		},
		"a time in the future does not suspend the schedule": func(t *testing.T, r *fakeRing) {
			r.state = &backend.Entry{ModifyIndex: 1, Value: fmt.Appendf(nil, `{"saved":%q,"saved_by":"a"}`, time.Now().AddDate(1, 0, 0).Format(time.RFC3339))}
			a, _ := r.start("a", nil)
			r.expect(2*time.Hour, "a", "a")
			require.Equal(t, time.Now().Unix(), a.Latest())
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { test(t, &fakeRing{t: t}) })
		})
	}
}

// closable is a ring whose calls fail for a time.
type closable struct {
	LocalJobs
	opens   time.Time
	refusal error
}

func (c *closable) check() error {
	if time.Now().Before(c.opens) {
		return c.refusal
	}
	return nil
}

func (c *closable) JobState(ctx context.Context, job string) (*backend.Entry, error) {
	if err := c.check(); err != nil {
		return nil, err
	}
	return c.LocalJobs.JobState(ctx, job)
}

func TestSnapshotFollowsTheOpening(t *testing.T) {
	closed := backend.Errorf(backend.NotReady, "", "the ring serves nothing until its snapshot is restored")
	for name, tc := range map[string]struct {
		refusal        error
		command, fails bool
	}{
		"node":                {refusal: closed},
		"command":             {refusal: closed, command: true},
		"after real failures": {refusal: backend.ErrNoQuorum, fails: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ring := &closable{opens: time.Now().Add(3*time.Hour + time.Second), refusal: tc.refusal}
				s := &Schedule{Jobs: ring, Node: "a", Interval: time.Hour, Log: hclog.NewNullLogger()}
				s.Save = func(context.Context) error { return ring.check() }
				if tc.command {
					s.Jobs, s.Ring = &LocalJobs{}, ring
				}
				go s.Run(t.Context())
				<-time.After(time.Until(ring.opens))
				require.NoError(t, MarkRestore(t.Context(), ring))
				<-time.After(time.Minute)
				require.NotZero(t, s.Latest())
				require.Equal(t, tc.fails, s.Failures() > 0)
			})
		})
	}
}
