package plugintest

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chord-plugin/chord-plugin/internal/base/sleep"
	"github.com/chord-plugin/chord-plugin/internal/testutil/faultnet"
	"github.com/chord-plugin/chord-plugin/plugin"
	"github.com/chord-plugin/chord-plugin/plugin/internal/testhook"
)

const (
	// pollInterval is how often a member is asked whether it is ready.
	pollInterval = 10 * time.Millisecond
	// neverProbe keeps a client from replacing a plugin that the test has frozen.
	neverProbe = 24 * time.Hour
)

// A member is one plugin of a ring. Its client restarts the plugin as in production, but only when the test says so.
type member struct {
	t       testing.TB
	name    string
	network *faultnet.Member
	client  *plugin.Client

	// killed is set from kill until restart. Meanwhile the client's supervisor sends to noticed, and receives from resume.
	killed          atomic.Bool
	noticed, resume chan struct{}
	// retired is set once the test has stopped the member for good.
	retired atomic.Bool
	// frozen is the process that Freeze has paused, or nil.
	frozen atomic.Pointer[os.Process]
	// isolations counts the calls of Isolate that have not been healed. The ring's mu guards it.
	isolations int
}

// open starts the member's first process.
func (m *member) open(ctx context.Context, cfg plugin.Config) error {
	client, err := testhook.Open(ctx, cfg, testhook.Hooks{Started: m.network.Attach, Pause: m.pause, ProbeInterval: neverProbe})
	if err != nil {
		return fmt.Errorf("start %s: %w", m.name, err)
	}
	m.client = client.(*plugin.Client)
	return nil
}

// pause runs before each restart.
func (m *member) pause(ctx context.Context, backoff time.Duration) error {
	if !m.killed.Load() {
		m.t.Errorf("plugintest: %s has exited, or failed to start, although the test has not killed it; see the ring's log", m.name)
		return sleep.For(ctx, backoff)
	}
	for {
		select {
		case m.noticed <- struct{}{}:
		case <-m.resume:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// kill ends the process unless it is down, and returns once the client has noticed.
func (m *member) kill(ctx context.Context) error {
	if m.killed.Swap(true) {
		return nil
	}
	if err := m.client.Err(); err != nil {
		return err
	}
	m.frozen.Store(nil)
	process, err := os.FindProcess(m.client.PID())
	if err != nil {
		return err
	}
	if err := errors.Join(process.Kill(), process.Release()); err != nil {
		return err
	}
	select {
	case <-m.noticed:
		return nil
	case <-m.client.Done(): // It had left the ring.
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// restart starts a member that was killed, and returns once its client uses the new process.
func (m *member) restart(ctx context.Context) error {
	m.killed.Store(false)
	select {
	case m.resume <- struct{}{}:
	case <-m.client.Done():
	case <-ctx.Done():
	}
	_, err := m.client.Status(ctx)
	return err
}

// awaitRing waits until the member serves, and sees all members of a ring of the given size as alive.
func (m *member) awaitRing(ctx context.Context, size int) error {
	for {
		s, err := m.client.Status(ctx)
		if err != nil {
			return fmt.Errorf("%s: %w", m.name, err)
		}
		if s.State == "serving" && s.Alive == size && s.Quorum {
			return nil
		}
		if sleep.For(ctx, pollInterval) != nil {
			return fmt.Errorf("%s is %s, with %d of %d members alive: %s", m.name, s.State, s.Alive, size, s.Reason)
		}
	}
}
