package agent

import (
	"context"
	"fmt"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord"
)

// leaveMode is the value of leave_on_stop. It is empty if the setting is not given, and the node has an operator.
type leaveMode string

const (
	leaveAlways leaveMode = "true"
	leaveNever  leaveMode = "false"
	// leaveAuto gives the ring a floor; see chord.Config.Floor.
	leaveAuto leaveMode = "auto"
)

const (
	// leaveTimeout is how long a stopping member may take to leave the ring.
	leaveTimeout = 10 * time.Minute
	// scaleDownTimeout is the same limit for a pod that was scaled away. Its grace period normally ends sooner.
	scaleDownTimeout = 24 * time.Hour
	// memoryLeaveTimeout is the same limit for a member in memory that has no floor.
	memoryLeaveTimeout = 10 * time.Second
	// defaultFloor is the size of the smallest ring that tolerates a failure.
	defaultFloor = 3
)

func leaveOnStop() kind {
	k := choice(func(c *Config) *leaveMode { return &c.leaveOnStop }, leaveAlways, leaveNever, leaveAuto)
	k.Boolean = true
	return k
}

// deriveFloor applies leave_on_stop = auto, which is the default of plugin.Open. Without seeds, expect only founds the ring,
// and says nothing about its size.
func (c *Config) deriveFloor() {
	if c.leaveOnStop == "" && c.unattended {
		c.leaveOnStop = leaveAuto
	}
	if c.leaveOnStop != leaveAuto || c.node.Role == chord.RoleClient {
		return
	}
	c.node.Floor = defaultFloor
	if c.node.Expect > 0 && len(c.node.Seeds) > 0 {
		c.node.Floor = c.node.Expect
	}
}

// handsOver reports whether the member calls chord.Instance.Stop. One in memory has no place in the ring to keep.
func (c *Config) handsOver() bool {
	return c.node.Floor > 0 || c.node.Memory && c.leaveOnStop == ""
}

// StopTimeout returns how long Stop may take.
func (n *Node) StopTimeout() time.Duration {
	switch {
	case n.pod != nil:
		return scaleDownTimeout
	case n.handsOver && n.leaveOnStop == "":
		return memoryLeaveTimeout
	case n.handsOver, n.leaveOnStop == leaveAlways:
		return leaveTimeout
	}
	return 0
}

// Stop leaves the ring if leave_on_stop or the StatefulSet call for that. Call it before Close if StopTimeout is not 0.
func (n *Node) Stop(ctx context.Context) error {
	if n.pod != nil {
		n.api.stopping.Store(true)
		n.pod.Stop(ctx, n.Instance)
		return nil
	}
	select {
	case <-n.Done():
		return nil // it has already left or failed
	default:
	}
	if !n.handsOver {
		return n.leaveBeforeStop(ctx)
	}
	err := n.Instance.Stop(ctx)
	if err != nil && n.leaveOnStop != leaveAuto {
		n.log.Warn("stopping without a handover", "because", err) // The operator has asked for this stop.
		return nil
	}
	return err
}

// leaveBeforeStop implements leave_on_stop = true.
func (n *Node) leaveBeforeStop(ctx context.Context) error {
	select {
	case <-n.Ready():
	default:
		return nil // it owns nothing yet
	}
	n.log.Info("leaving the ring before shutdown because leave_on_stop is set", "at_most", leaveTimeout)
	err := n.Instance.Leave(ctx)
	if backend.CodeOf(err) == backend.Invalid {
		n.log.Warn("not leaving the ring", "because", err)
		return nil
	}
	if err != nil {
		return fmt.Errorf("leave_on_stop: shutting down before the member has left the ring: %w", err)
	}
	return nil
}
