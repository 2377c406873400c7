package txn

import (
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// stoppingNode simulates a node whose background calls time out after one sleep, and which then stops.
type stoppingNode struct {
	Registers
	calls  int // number of background calls before the node stops
	begun  int
	sleeps int
}

func (e *stoppingNode) Now() time.Duration { return time.Duration(e.sleeps) * time.Second }

func (e *stoppingNode) Sleep(time.Duration) error {
	if e.sleeps++; e.begun > e.calls || e.sleeps%2 == 0 {
		return errors.New("over")
	}
	return nil
}

func (e *stoppingNode) Each(int, func(int) error) error { return nil }

func (e *stoppingNode) Later(do func(Registers)) {
	if e.begun++; e.begun < 100 {
		do(e)
	}
}

// TestHeartbeatStopsWithNode checks that the heartbeat loop continues in a new background call after a
// timeout. It must stop if a call cannot even begin, although a commit is in progress.
func TestHeartbeatStopsWithNode(t *testing.T) {
	c, err := New(Config{})
	require.NoError(t, err)
	r := &stoppingNode{calls: 3}
	k := &commit{c: c}
	ends := k.startHeartbeat(r)
	require.Equal(t, r.calls+1, r.begun)
	ends()
	require.Empty(t, c.heartbeater.commits)
}
