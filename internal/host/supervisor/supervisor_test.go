package supervisor

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/memory"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
)

// A fake is a process in a ring.
type fake struct {
	*memory.Store
	ring string
	died chan struct{}
	err  error
	left bool
}

func newFake(ring string) *fake {
	return &fake{Store: memory.New(backend.DefaultLimits()), ring: ring, died: make(chan struct{}), err: errors.New("signal: killed")}
}

func (f *fake) Done() <-chan struct{} { return f.died }
func (f *fake) Err() error            { return f.err }
func (f *fake) Left() bool            { return f.left }

func (f *fake) Status(context.Context) (*ringadmin.Status, error) {
	return &ringadmin.Status{RingID: f.ring}, nil
}

// supervise returns a supervisor that knows the ring "home", and whose replacements are in the ring next.
func supervise(t *testing.T, next string) *Supervisor {
	s := New(newFake("home"), Config{
		Subject: "the fake", HasRing: true, Timeout: time.Minute, Log: hclog.NewNullLogger(),
		Start: func(context.Context) (Process, error) { return newFake(next), nil },
	})
	t.Cleanup(func() { require.NoError(t, s.Close()) })
	require.NoError(t, get(t.Context(), s))
	return s
}

func get(ctx context.Context, s *Supervisor) error {
	_, err := Call(ctx, s, "k", func(ctx context.Context, b backend.Backend) (*backend.Entry, error) {
		return b.Get(ctx, "k", backend.GetOptions{})
	})
	return err
}

func kill(s *Supervisor) {
	close(s.Latest().(*fake).died)
	synctest.Wait()
}

func TestBackoff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := supervise(t, "home")
		outage := func() time.Duration {
			began := time.Now()
			kill(s)
			require.NoError(t, get(t.Context(), s))
			return time.Since(began)
		}
		for _, seconds := range []time.Duration{0, 1, 2, 4, 8, 16, 30, 30} {
			require.Equal(t, seconds*time.Second, outage())
		}
		<-time.After(maxRestartDelay + time.Second)
		require.Zero(t, outage())
	})
}

func TestAnotherRingIsRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := supervise(t, "foreign")
		require.NoError(t, s.Err())
		kill(s)
		<-s.Done()
		for _, err := range []error{s.Err(), get(t.Context(), s)} {
			require.ErrorIs(t, err, backend.ErrClosed)
			require.ErrorContains(t, err, "is in ring foreign rather than ring home")
		}
	})
}

func TestReplacementWithoutARingIsNotUsed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := supervise(t, "")
		kill(s)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		err := get(ctx, s)
		require.ErrorIs(t, err, backend.ErrNotReady)
		require.ErrorContains(t, err, "signal: killed")
	})
}

// failing is a process that exits with an error.
type failing struct{ *fake }

func (failing) Failed() bool { return true }

func TestOnlyAFailureBeforeTheFirstCallIsFinal(t *testing.T) {
	for hasServed, want := range map[bool]backend.Code{true: 0, false: backend.Closed} {
		synctest.Test(t, func(t *testing.T) {
			first := failing{newFake("home")}
			s := New(first, Config{
				HasRing: true, Timeout: time.Minute, Log: hclog.NewNullLogger(),
				Start: func(context.Context) (Process, error) { return newFake("home"), nil },
			})
			defer s.Close()
			if hasServed {
				require.NoError(t, get(t.Context(), s))
			}
			close(first.died)
			synctest.Wait()
			require.Equal(t, want, backend.CodeOf(get(t.Context(), s)))
		})
	}
}

func TestNodeThatHasLeftIsNotRestarted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := supervise(t, "home")
		node := s.Latest().(*fake)
		node.left, node.err = true, nil
		kill(s)
		require.Same(t, node, s.Latest())
		require.NoError(t, get(t.Context(), s))
	})
}
