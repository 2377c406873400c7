package kube

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/internal/base/sleep"
	"github.com/chord-plugin/chord-plugin/internal/problem"
)

const (
	// A pod reads its StatefulSet every pollInterval while a decision depends on it, and otherwise every
	// idleInterval.
	pollInterval = 2 * time.Second
	idleInterval = 30 * time.Second
	// stopPatience is how long a stopping pod tries to reach the API server and its ring.
	stopPatience = 20 * time.Second
	// problemAfter is how long reads must have failed before a member of a ring reports that.
	problemAfter  = 2 * time.Minute
	removeTimeout = 30 * time.Second
	// fallbackSeeds is the number of pods to contact if the number of replicas is unknown.
	fallbackSeeds = 5
	// maxSiblings is the largest number of members in a ring.
	maxSiblings = 1024
	// drainTime is how long a stopping pod keeps serving, because a Service takes a moment to stop sending it callers.
	// A preStop hook could not wait for that before Kubernetes 1.30, since the image has no sleep command.
	drainTime = 5 * time.Second
)

var errLeftoverVolumes = errors.New("this pod will not bootstrap a ring, because volumes beyond the replicas " +
	"may hold an earlier one")

// Member is the node that runs in the pod.
type Member interface {
	Health() *ringadmin.Status
	Ring(context.Context) (*ringadmin.Ring, error)
	Remove(context.Context, ringadmin.RemoveRequest) (*ringadmin.RemoveReport, error)
	Leave(context.Context) error
	SetSiblings(names []string)
}

// Pod is one pod of a StatefulSet.
type Pod struct {
	Set, Name string
	// Replicas is API.Replicas, and Volumes is API.Volumes.
	Replicas func(context.Context) (int, error)
	Volumes  func(context.Context) ([]Volume, error)
	Log      hclog.Logger
	// Problems receives the reason why the pod cannot follow its StatefulSet.
	Problems *problem.Set

	expect *int // what Discover has returned, if it was called
}

// Ordinal returns the number of the named pod, or -1 if it does not belong to the StatefulSet.
func Ordinal(set, name string) int {
	n, err := strconv.Atoi(strings.TrimPrefix(name, set+"-"))
	if err != nil || n < 0 || name != set+"-"+strconv.Itoa(n) {
		return -1
	}
	return n
}

// scaledAway reports whether the ring is to go on without the named pod. Zero replicas only stop the ring.
func (p *Pod) scaledAway(name string, replicas int) bool {
	return replicas > 0 && Ordinal(p.Set, name) >= replicas
}

// founders returns the pod's expect setting. Bootstrapping takes all pods, so new or emptied volumes cannot
// form a second ring while any pod has the first one, even if that pod is down. If a pod that no longer
// exists may have it, the error says so.
func (p *Pod) founders(ctx context.Context, replicas int) (int, error) {
	if replicas == 0 || p.scaledAway(p.Name, replicas) {
		return 0, nil
	}
	volumes, err := p.Volumes(ctx)
	if err != nil {
		return 0, err
	}
	var leftover []string
	for _, v := range volumes {
		if p.scaledAway(v.Pod, replicas) {
			leftover = append(leftover, v.Claim)
		}
	}
	if len(leftover) > 0 {
		return 0, fmt.Errorf("%w: %s. If no other pod has a ring, return to the earlier number of replicas, "+
			"or delete those volumes", errLeftoverVolumes, strings.Join(leftover, ", "))
	}
	return replicas, nil
}

// siblings returns the names of the pods, or only that of this one if their number is unknown.
func (p *Pod) siblings(replicas int) []string {
	if replicas == 0 {
		return []string{p.Name}
	}
	var names []string
	for i := range min(replicas, maxSiblings) {
		names = append(names, fmt.Sprintf("%s-%d", p.Set, i))
	}
	return names
}

// Discover returns up to limit seeds with the given port, and the expect setting. Without the API server, the
// member can still join or rejoin a ring, but not bootstrap one.
func (p *Pod) Discover(ctx context.Context, port string, limit int) (seeds []string, expect int) {
	replicas, err := p.Replicas(ctx)
	if err != nil {
		p.Log.Warn("starting without the number of replicas", "error", err)
	}
	expect, _ = p.founders(ctx, replicas) // Follow reports the error if the pod finds no ring.
	p.expect = &expect
	if replicas == 0 {
		replicas = fallbackSeeds
	}
	for i := range min(replicas, limit) {
		seeds = append(seeds, fmt.Sprintf("%s-%d.%s:%s", p.Set, i, p.Set, port))
	}
	return seeds, expect
}

// problemSource is the pod's source in Problems. It has one problem at a time.
const problemSource = "pod"

// Follow removes the members whose pods were scaled away before they could leave, and passes the number of
// replicas to observe, until ctx ends. It returns an error if the agent must restart to bootstrap a ring.
func (p *Pod) Follow(ctx context.Context, m Member, observe func(replicas int)) error {
	var asked time.Time
	var epoch uint64
	siblings := p.siblings(0)
	m.SetSiblings(siblings)
	for answered := time.Now(); pause(ctx); {
		m.SetSiblings(siblings) // The node may have been replaced.
		status := m.Health()
		calm := status.RingID != "" && status.Alive == status.Members && status.Problems == nil
		if calm && status.Epoch == epoch && time.Since(asked) < idleInterval {
			continue
		}
		asked, epoch = time.Now(), status.Epoch
		replicas, err := p.Replicas(ctx)
		if err != nil {
			if status.RingID == "" || time.Since(answered) >= problemAfter {
				p.Problems.Put(problemSource, problem.StatefulSetUnreadable.New(
					"%v. Do not scale down meanwhile, because this member would not leave the ring", err))
			}
			continue
		}
		answered = asked
		observe(replicas)
		siblings = p.siblings(replicas)
		m.SetSiblings(siblings)
		if status.RingID == "" && p.expect != nil {
			want, err := p.founders(ctx, replicas)
			if err != nil {
				kind := problem.StatefulSetUnreadable
				if errors.Is(err, errLeftoverVolumes) {
					kind = problem.LeftoverVolumes
				}
				p.Problems.Put(problemSource, kind.New("%v", err))
				continue
			}
			if want != 0 && want != *p.expect {
				return fmt.Errorf("there is no ring yet, and the StatefulSet %q now has %d replicas; exiting to restart with that number", p.Set, replicas)
			}
		}
		var found []problem.Problem
		if status.Alive < status.Members {
			if err := p.removeScaledAway(ctx, m, replicas); err != nil && ctx.Err() == nil {
				found = append(found, problem.ScaleDownUnfinished.New("%v", err))
			}
		}
		p.Problems.Put(problemSource, found...)
	}
	return nil
}

func (p *Pod) removeScaledAway(ctx context.Context, m Member, replicas int) error {
	ctx, cancel := context.WithTimeout(ctx, removeTimeout)
	defer cancel()
	ring, err := m.Ring(ctx)
	if err != nil {
		return nil // the member's own status says why it does not serve
	}
	var ids, names []string
	for _, other := range ring.Members {
		if other.State != "alive" && other.State != "suspect" && p.scaledAway(other.Name, replicas) {
			ids, names = append(ids, other.ID), append(names, other.Name)
		}
	}
	if len(ids) == 0 {
		return nil
	}
	if _, err := m.Remove(ctx, ringadmin.RemoveRequest{Names: ids}); err != nil {
		return fmt.Errorf("members were scaled away before they had left: %s. If the ring has no quorum, scale up again. Their removal has not finished: %w", strings.Join(names, ", "), err)
	}
	p.Log.Info("removed members that were scaled away", "members", names)
	return nil
}

// Stop waits for callers to move to other pods, and then leaves the ring if the pod is stopping because it was scaled
// away. In doubt the member keeps its place, since the others can still remove it. Only the pod's grace period limits
// the leave.
func (p *Pod) Stop(ctx context.Context, m Member) {
	began := time.Now()
	replicas, err := p.Replicas(ctx)
	for err != nil && !errors.Is(err, errRefused) && time.Since(began) < stopPatience && pause(ctx) {
		replicas, err = p.Replicas(ctx)
	}
	if allStop := err == nil && replicas == 0; !allStop && m.Health().RingID != "" {
		_ = sleep.For(ctx, drainTime-time.Since(began))
	}
	if err != nil {
		p.Log.Warn("keeping this member's place in the ring", "because", err)
		return
	}
	if !p.scaledAway(p.Name, replicas) {
		return
	}
	for m.Health().RingID == "" { // it has nothing to hand over, unless it is still rejoining
		if time.Since(began) >= stopPatience || !pause(ctx) {
			return
		}
	}
	p.Log.Info("leaving the ring before shutdown because the pod was scaled away", "replicas", replicas)
	ctx, cancel := context.WithCancel(ctx)
	var watching sync.WaitGroup
	defer watching.Wait()
	defer cancel()
	watching.Go(func() {
		for pause(ctx) {
			if replicas, err := p.Replicas(ctx); err == nil && !p.scaledAway(p.Name, replicas) || errors.Is(err, errRefused) {
				p.Log.Info("no longer waiting for the leave, because the StatefulSet has changed again")
				cancel()
			}
		}
	})
	for err := m.Leave(ctx); err != nil && backend.CodeOf(err) != backend.Closed && pause(ctx); err = m.Leave(ctx) {
		p.Log.Warn("failed to leave the ring; retrying", "because", err)
	}
}

// pause waits for pollInterval, and reports whether ctx is still live.
func pause(ctx context.Context) bool {
	return sleep.For(ctx, pollInterval) == nil
}
