package integration

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/httpapi"
	"github.com/chord-plugin/chord-plugin/integration/internal/load"
	"github.com/chord-plugin/chord-plugin/internal/backup/snapfile"
	"github.com/chord-plugin/chord-plugin/internal/format/jsonl"
	"github.com/chord-plugin/chord-plugin/internal/harness/cluster"
	"github.com/chord-plugin/chord-plugin/internal/harness/process"
)

// This file holds the checks that the tests of zones share. They retry failed operations, because a ring
// that has lost a zone has no margin: on a busy machine, one slow member is enough to cause a timeout. They
// never retry a wrong answer.

const (
	// zoneTestTimeout limits a test of zones, and zonePatience each of its steps. Both are many times what
	// an idle machine needs.
	zoneTestTimeout = 10 * time.Minute
	zonePatience    = 3 * time.Minute
	// attemptTimeout limits one attempt at a step, and retryInterval is the shortest time between two.
	attemptTimeout = 15 * time.Second
	retryInterval  = 100 * time.Millisecond
	// spreadKeys is the number of keys that stand for all keys. If placement ignored zones, each of them
	// would lose its quorum with a zone of 3+3+3 with a probability of 12 %.
	spreadKeys = 200
)

// zoneNames are the zones of a ring with three zones.
var zoneNames = []string{"east", "west", "north"}

// startZoneRing is like startRing, for a ring that must make progress without a zone even on a busy machine.
// There, the profile "local" would declare live members dead, and the default sync_rate would slow copying down.
func startZoneRing(t *testing.T, configure func(*cluster.Config)) *ring {
	t.Helper()
	r := startRing(t, configure, func(c *cluster.Config) {
		c.Patience, c.Args = zonePatience, slices.Concat(c.Args, fastSync, []string{"-profile", "lan"})
	})
	ctx, cancel := context.WithTimeout(context.Background(), zoneTestTimeout)
	t.Cleanup(cancel)
	r.ctx = ctx
	return r
}

// retry calls attempt until it succeeds, and returns an error if that takes longer than zonePatience.
func (r *ring) retry(what string, attempt func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(r.ctx, zonePatience)
	defer cancel()
	return process.WaitEvery(ctx, retryInterval, what, func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
		defer cancel()
		return attempt(ctx)
	})
}

// eventually is like retry, but fails the test.
func (r *ring) eventually(what string, attempt func(context.Context) error) {
	r.t.Helper()
	start := time.Now()
	r.must(r.retry(what, attempt))
	r.t.Logf("%s: %d ms", what, time.Since(start).Milliseconds())
}

// client returns a client for a member's HTTP API.
func (r *ring) client(m *cluster.Member) *httpapi.Client {
	r.t.Helper()
	c, err := m.Client()
	r.must(err)
	return c
}

// spread is a set of keys that covers the whole ring. All of them hold the same value.
type spread struct {
	r     *ring
	value string
}

const spreadPrefix = "spread/"

func spreadKey(i int) string { return fmt.Sprintf("%s%03d", spreadPrefix, i) }

// rewrite reads every key, checks its value, and replaces it, using the members in turn.
func (s *spread) rewrite(value string, members []*cluster.Member) {
	s.r.t.Helper()
	const writers = 8
	targets := s.r.targets(members...)
	errs := make([]error, writers)
	var wg sync.WaitGroup
	for w := range writers {
		wg.Go(func() {
			for i := w; i < spreadKeys && errs[w] == nil; i += writers {
				at := targets[i%len(targets)]
				if err := s.rewriteKey(at.Backend, spreadKey(i), value); err != nil {
					errs[w] = fmt.Errorf("at %s: %w", at.Name, err)
				}
			}
		})
	}
	wg.Wait()
	s.r.must(errors.Join(errs...))
	s.value = value
}

// rewriteKey writes conditionally, so that an attempt with an unknown outcome cannot take effect later.
func (s *spread) rewriteKey(b backend.Backend, key, value string) error {
	var wrong error
	err := s.r.retry("a read and a write of "+key, func(ctx context.Context) error {
		e, err := b.Get(ctx, key, backend.GetOptions{})
		if err != nil {
			return err
		}
		found, unchanged := "", backend.IfAbsent()
		if e != nil {
			found, unchanged = string(e.Value), backend.IfIndex(e.ModifyIndex)
		}
		switch found {
		case s.value:
			_, err = b.Put(ctx, key, []byte(value), backend.PutOptions{If: unchanged})
		case value: // an earlier attempt took effect
		default:
			wrong = fmt.Errorf("LOST: %s holds %q, want %q", key, found, s.value)
		}
		return err
	})
	return errors.Join(err, wrong)
}

// requireListed checks that a list and a snapshot at a member contain every key with its latest value.
func (s *spread) requireListed(m *cluster.Member) {
	s.r.t.Helper()
	c, want := s.r.client(m), slices.Repeat([]string{s.value}, spreadKeys)
	var values []string
	s.r.eventually("a list at "+m.Name, func(ctx context.Context) error {
		values = nil
		for value, err := range backend.Values(ctx, c, spreadPrefix) {
			if err != nil {
				return err
			}
			values = append(values, string(value))
		}
		return nil
	})
	require.Equal(s.r.t, want, values, "the list at %s", m.Name)
	s.r.eventually("a snapshot at "+m.Name, func(ctx context.Context) (err error) {
		values, err = snapshotValues(ctx, c, spreadPrefix)
		return err
	})
	require.Equal(s.r.t, want, values, "the snapshot at %s", m.Name)
}

// snapshotValues takes a snapshot of the keys under a prefix, and returns their values.
func snapshotValues(ctx context.Context, c *httpapi.Client, prefix string) (values []string, err error) {
	file, err := c.Snapshot(ctx, httpapi.SnapshotQuery{Part: true, Prefix: prefix})
	if err != nil {
		return nil, err
	}
	defer file.Close()
	_, err = snapfile.Read(file, func(*snapfile.Info) error { return nil }, func(e *jsonl.Entry) error {
		values = append(values, string(e.Value))
		return nil
	})
	return values, err
}

// requireService checks that the members serve every kind of operation. It leaves value in the keys of s.
func (r *ring) requireService(s *spread, value string, members []*cluster.Member) {
	r.t.Helper()
	first, last := members[0], members[len(members)-1]
	s.rewrite(value, members)
	s.requireListed(last)
	r.requireWatch(value+"/watched/", first, last)
	r.requireFencedLock(value+"/lock", first, last)
}

// requireWatch checks that a watch of an empty prefix at one member reports a write at another.
func (r *ring) requireWatch(prefix string, watcher, writer *cluster.Member) {
	r.t.Helper()
	watching, writing := r.client(watcher), r.client(writer)
	r.eventually("a watch at "+watcher.Name, func(ctx context.Context) error {
		before, err := watching.Watch(ctx, backend.WatchQuery{Prefix: prefix})
		if err != nil {
			return err
		}
		written := make(chan error, 1)
		go func() {
			_, err := writing.Put(ctx, prefix+"key", nil, backend.PutOptions{})
			written <- err
		}()
		for index := before; index == before && err == nil; { // a watch may wake up spuriously
			index, err = watching.Watch(ctx, backend.WatchQuery{Prefix: prefix, After: before})
		}
		return errors.Join(err, <-written)
	})
}

// requireFencedLock acquires a lock at one member and raises its fence. The other member must then reject
// the previous token, and must see the lock's key disappear with its session.
func (r *ring) requireFencedLock(key string, holder, other *cluster.Member) {
	r.t.Helper()
	holding, checking := r.client(holder), r.client(other)
	var session *backend.Session
	r.eventually("a session at "+holder.Name, func(ctx context.Context) (err error) {
		session, err = holding.CreateSession(ctx, backend.SessionOptions{TTL: time.Hour, Behavior: backend.BehaviorDelete})
		if err == nil {
			_, err = checking.RenewSession(ctx, session.ID)
		}
		return err
	})
	fence := backend.Fence{Key: key}
	r.eventually("a fence at "+holder.Name, func(ctx context.Context) error {
		res, err := holding.Txn(ctx, []backend.TxnOp{{Verb: backend.VerbLock, Key: key, Session: session.ID}})
		if err != nil {
			return err
		}
		fence.Token = res.Results[0].Entry.LockToken
		return holding.Fence(ctx, fence)
	})
	fence.Token--
	r.eventually("a fenced write at "+other.Name, func(ctx context.Context) error {
		_, err := checking.Put(ctx, key+"/outdated", nil, backend.PutOptions{Fence: fence})
		require.Error(r.t, err, "a write with an outdated token succeeded")
		if backend.CodeOf(err) == backend.Fenced {
			return nil
		}
		return err
	})
	r.eventually("the end of a session at "+other.Name, func(ctx context.Context) error { return checking.DestroySession(ctx, session.ID) })
	r.eventually("a read of its key at "+holder.Name, func(ctx context.Context) error {
		e, err := holding.Get(ctx, key, backend.GetOptions{})
		require.Nil(r.t, e, "the key outlived its session")
		return err
	})
}

// awaitMargin waits until each of the members reports that all keys can be served, and that the given
// number of further members, or a zone, may fail.
func (r *ring) awaitMargin(members []*cluster.Member, mayFail int, zoneMayFail bool) {
	r.t.Helper()
	for _, m := range members {
		r.must(r.retry("the status of "+m.Name, func(ctx context.Context) error {
			s, err := m.Status(ctx)
			switch {
			case err != nil:
				return err
			case !s.Quorum || s.MayFail == nil:
				return fmt.Errorf("no quorum with %d of %d members", s.Alive, s.Members)
			case *s.MayFail != mayFail:
				return fmt.Errorf("%d members may fail, want %d", *s.MayFail, mayFail)
			case s.ZoneMayFail == nil:
				return fmt.Errorf("the ring has no zones; %s", s.Change)
			case *s.ZoneMayFail != zoneMayFail:
				return fmt.Errorf("zone_may_fail is %v", *s.ZoneMayFail)
			}
			return nil
		}))
	}
}

// awaitOutage waits until the members report that a zone is down and that nothing else may fail.
func (r *ring) awaitOutage(zone string, members []*cluster.Member) {
	r.t.Helper()
	r.awaitMargin(members, 0, false)
	verdict := fmt.Sprintf("all keys are available; zone %s is down; no further member may fail", zone)
	r.eventually("the verdict of chord-plugin status", func(ctx context.Context) error {
		command := exec.CommandContext(ctx, binary, "status", "-http-addr", members[0].HTTPAddr)
		command.Env = []string{}
		if output, err := command.CombinedOutput(); !strings.Contains(string(output), verdict) {
			return errors.Join(fmt.Errorf("%q is missing from:\n%s", verdict, output), err)
		}
		return nil
	})
}

// awaitRing is like awaitFinal, but the ring may also contain members that are down.
func (r *ring) awaitRing(members, down []*cluster.Member) *ringadmin.Ring {
	r.t.Helper()
	start := time.Now()
	ctx, cancel := context.WithTimeout(r.ctx, zonePatience)
	defer cancel()
	shape, err := cluster.WaitRing(ctx, members, down)
	r.must(err)
	r.t.Logf("epoch %d is final for %d members after %d ms", shape.Epoch, len(shape.Members), time.Since(start).Milliseconds())
	return shape
}

// startLightLoad starts the single-key workload at a rate that leaves a large ring time for other work.
func (r *ring) startLightLoad(members []*cluster.Member) *load.Load {
	cfg := load.Config{Seed: seed, Clients: 1, Think: 400 * time.Millisecond, ListEvery: 500 * time.Millisecond, Timeout: attemptTimeout}
	l := load.Start(cfg, r.targets(members...)...)
	r.t.Cleanup(func() { l.Stop() })
	return l
}
