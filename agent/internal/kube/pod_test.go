package kube

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/internal/problem"
)

// member takes an hour to leave.
type member struct {
	status  ringadmin.Status
	ring    ringadmin.Ring
	removed []string
	left    bool
	// siblings is the last argument of SetSiblings.
	siblings []string
}

func (m *member) Health() *ringadmin.Status                     { return &m.status }
func (m *member) Ring(context.Context) (*ringadmin.Ring, error) { return &m.ring, nil }

func (m *member) SetSiblings(names []string) { m.siblings = names }

func (m *member) Remove(_ context.Context, req ringadmin.RemoveRequest) (*ringadmin.RemoveReport, error) {
	m.removed = req.Names
	return &ringadmin.RemoveReport{}, nil
}

func (m *member) Leave(ctx context.Context) error {
	select {
	case <-time.After(time.Hour):
		m.left = true
	case <-ctx.Done():
	}
	return ctx.Err()
}

var errUnreachable = errors.New("unreachable")

// newPod returns the pod chord-3, whose API server gives each answer in turn, and repeats the last.
func newPod(answers ...any) *Pod {
	return &Pod{Set: "chord", Name: "chord-3", Log: hclog.NewNullLogger(), Problems: new(problem.Set), Volumes: volumes(nil), Replicas: func(context.Context) (int, error) {
		replicas, _ := answers[0].(int)
		err, _ := answers[0].(error)
		if len(answers) > 1 {
			answers = answers[1:]
		}
		return replicas, err
	}}
}

// volumes returns a Pod.Volumes that lists a claim for each pod, or fails.
func volumes(err error, pods ...string) func(context.Context) ([]Volume, error) {
	return func(context.Context) (all []Volume, _ error) {
		for _, pod := range pods {
			all = append(all, Volume{Claim: "data-" + pod, Pod: pod})
		}
		return all, err
	}
}

func TestStopWaitsForTheService(t *testing.T) {
	for answer, want := range map[any]time.Duration{4: drainTime, errRefused: drainTime, 0: 0, 3: drainTime + time.Hour} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			newPod(answer).Stop(t.Context(), &member{status: ringadmin.Status{RingID: "ring"}})
			require.Equal(t, want, time.Since(began), answer)
		})
	}
}

func TestStop(t *testing.T) {
	for name, c := range map[string]struct {
		pod    *Pod
		leaves bool
	}{
		"scaled away":                  {newPod(3), true},
		"unreliable API server":        {newPod(errUnreachable, 3, errUnreachable), true},
		"restarted":                    {newPod(4), false},
		"scaled to zero":               {newPod(0), false},
		"uninstalled":                  {newPod(errRefused), false},
		"no API server":                {newPod(errUnreachable), false},
		"scaled up during the leave":   {newPod(3, 5), false},
		"uninstalled during the leave": {newPod(3, errRefused), false},
	} {
		synctest.Test(t, func(t *testing.T) {
			m := &member{status: ringadmin.Status{RingID: "ring"}}
			c.pod.Stop(t.Context(), m)
			require.Equal(t, c.leaves, m.left, name)
		})
	}
}

func follow(t *testing.T, p *Pod, m *member) (err error) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 2*problemAfter)
		defer cancel()
		err = p.Follow(ctx, m, func(int) {})
	})
	return err
}

func TestRemovesOnlyDeadMembersThatWereScaledAway(t *testing.T) {
	for answer, want := range map[any][]string{4: {"chord-4"}, 5: nil, 0: nil, errUnreachable: nil} {
		p, m := newPod(answer), &member{status: ringadmin.Status{RingID: "ring", Members: 6, Alive: 1}}
		for name, state := range map[string]string{"chord-1": "dead", "chord-4": "dead", "chord-5": "alive", "chord-b-7": "dead", "chord-08": "dead", "9": "dead"} {
			m.ring.Members = append(m.ring.Members, ringadmin.RingMember{Name: name, ID: name, State: state})
		}
		require.NoError(t, follow(t, p, m))
		require.Equal(t, want, m.removed, answer)
		require.Equal(t, answer == errUnreachable, p.Problems.Has(problemSource), answer)
	}
}

func TestBootstrapWaitsForTheAPIServer(t *testing.T) {
	p := newPod(errUnreachable, 4)
	seeds, expect := p.Discover(t.Context(), "7946", 2)
	require.Equal(t, []string{"chord-0.chord:7946", "chord-1.chord:7946"}, seeds)
	require.Zero(t, expect)
	require.NoError(t, follow(t, p, &member{status: ringadmin.Status{RingID: "ring"}}))
	require.ErrorContains(t, follow(t, p, &member{}), "restart")

	_, expect = p.Discover(t.Context(), "7946", 2)
	require.Equal(t, 4, expect)
	require.NoError(t, follow(t, p, &member{}))
}

func TestLeftoverVolumesBlockOnlyABootstrap(t *testing.T) {
	p := newPod(4)
	p.Volumes = volumes(nil, "chord-0", "chord-5", "chord-b-7")
	_, expect := p.Discover(t.Context(), "7946", 2)
	require.Zero(t, expect)
	require.NoError(t, follow(t, p, &member{}))
	require.Equal(t, problem.LeftoverVolumes, p.Problems.All()[0].Kind)
	require.Contains(t, p.Problems.All()[0].Message, "earlier one: data-chord-5.")

	joined := &member{status: ringadmin.Status{RingID: "ring"}}
	require.NoError(t, follow(t, p, joined))
	require.Empty(t, p.Problems.All())
	require.Equal(t, []string{"chord-0", "chord-1", "chord-2", "chord-3"}, joined.siblings)

	for _, err := range []error{errUnreachable, errRefused} {
		p.Volumes = volumes(err, "chord-0")
		require.NoError(t, follow(t, p, &member{}), "a pod that cannot see the volumes founds no ring")
		require.Contains(t, p.Problems.All()[0].Message, err.Error())
	}
	p.Volumes = volumes(nil, "chord-0")
	require.ErrorContains(t, follow(t, p, &member{}), "restart")
}
