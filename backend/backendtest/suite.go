// Package backendtest is the conformance test suite for implementations of package backend. To run it, call
//
//	backendtest.Run(t, func(t *testing.T) backend.Backend { return open(t) })
//
// Use RunWith to require optional capabilities. The suite needs a backend that is available: it treats
// NoQuorum and UnknownOutcome as failures, except in the cases that test concurrency.
package backendtest

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
)

const (
	// caseTimeout bounds one case. A case takes a few seconds at most on an idle machine, but minutes if
	// the tests get only a twentieth of a core.
	caseTimeout = 10 * time.Minute
	// writers is the number of concurrent calls with which a case fills a backend.
	writers = 16
)

// Options describe the backend under test.
type Options struct {
	// Must is the set of capabilities that the backend is required to have; see backend.CapabilitiesOf. The
	// suite also tests any other capabilities that the backend has, and omits the cases for those that it
	// lacks.
	Must backend.Capability
	// Advance is set if the backend uses a fake clock. It moves that clock forward by d, and returns once
	// everything that falls due has been done.
	Advance func(d time.Duration)
	// Patience is how late a time-dependent event may be, such as the end of a session whose TTL has
	// expired.
	//
	// The timed cases run only if Advance or Patience is set. One of the two is required if Must includes
	// sessions, locks or expiry. Without Advance or Virtual, the timed cases wait in real time. They run
	// concurrently and take about half a minute, because the shortest TTL is 10 s.
	Patience time.Duration
	// Virtual, if set, runs each timed case in virtual time, with a backend of its own. It is synctest.Test or
	// a wrapper of it. The backend must then use no real sockets or processes, and Patience must be set.
	Virtual func(t *testing.T, test func(*testing.T))
}

// Run is RunWith without options.
func Run(t *testing.T, open func(t *testing.T) backend.Backend) {
	t.Helper()
	RunWith(t, open, Options{})
}

// RunWith tests that the backend returned by open satisfies the contract, with one subtest per guarantee.
// It opens one backend that all cases share, plus one for each case that tests Close. RunWith closes the
// backends itself. The open function should release any underlying resources with t.Cleanup, which runs
// afterwards.
//
// Nothing else may use the backend during the run, because PopItem takes any key. The backend may initially
// hold up to 10,000 keys, which the suite removes.
//
// The cases respect the backend's Limits, which must allow keys of 256 bytes and values of 1 KiB. The flag
// -rapid.checks sets the length of the randomized case.
func RunWith(t *testing.T, open func(t *testing.T) backend.Backend, opts Options) {
	t.Helper()
	shared := open(t)
	require.NotNil(t, shared)
	t.Cleanup(func() { require.NoError(t, shared.Close()) })
	opts.require(t, shared)
	var waiting []testCase // These wait in real time, so they run concurrently.
	for _, g := range groups() {
		switch {
		case !opts.allow(shared, g):
		case g.timed && opts.Virtual != nil:
			for _, cs := range g.cases {
				cs.runVirtual(t, open, opts)
			}
		case g.timed && opts.Advance == nil:
			waiting = append(waiting, g.cases...)
		default:
			for _, cs := range g.cases {
				cs.runIn(t, shared, open, opts)
			}
		}
	}
	// t.Parallel would limit the number of waiting cases to the number of CPUs.
	var wg sync.WaitGroup
	for _, cs := range waiting {
		wg.Go(func() { cs.runIn(t, shared, open, opts) })
	}
	wg.Wait()
}

// runIn runs the case as a subtest of t.
func (cs testCase) runIn(t *testing.T, shared backend.Backend, open func(t *testing.T) backend.Backend, opts Options) {
	t.Helper()
	t.Run(cs.name, func(t *testing.T) {
		cs.start(t, shared, func() backend.Backend { return open(t) }, opts)
	})
}

// runVirtual runs the case as a subtest of t, on a backend that it opens in virtual time.
func (cs testCase) runVirtual(t *testing.T, open func(t *testing.T) backend.Backend, opts Options) {
	t.Helper()
	t.Run(cs.name, func(t *testing.T) {
		opts.Virtual(t, func(t *testing.T) {
			b := open(t)
			t.Cleanup(func() { require.NoError(t, b.Close()) })
			cs.start(t, b, func() backend.Backend { return open(t) }, opts)
		})
	})
}

// require fails t unless b has the required capabilities and the options allow testing them.
func (o Options) require(t testing.TB, b backend.Backend) {
	t.Helper()
	have := backend.CapabilitiesOf(b)
	require.True(t, have.Has(o.Must), "the backend supports: %v; it must support: %v", have, o.Must)
	const timed = backend.CanKeepSessions | backend.CanLock | backend.CanExpire
	require.True(t, o.Must&timed == 0 || o.hasTime(), "%v need time: set Advance or Patience", o.Must&timed)
}

func (o Options) hasTime() bool { return o.Advance != nil || o.Patience > 0 }

// allow reports whether the cases of g can run against b.
func (o Options) allow(b backend.Backend, g group) bool {
	return backend.CapabilitiesOf(b).Has(g.needs) && (!g.timed || o.hasTime())
}

// A group is a list of cases that need the same capabilities.
type group struct {
	needs backend.Capability
	// timed is set if the cases need time to pass.
	timed bool
	cases []testCase
}

// A testCase checks one guarantee of the contract. It runs on a testing.TB so that the suite itself can be
// tested against backends that violate the guarantee.
type testCase struct {
	name string
	run  func(c *check)
}

// groups lists all cases in the order in which they run. PopItem comes first
// because it empties the backend.
func groups() []group {
	const (
		transact = backend.CanTransact
		watch    = backend.CanWatch
		sessions = backend.CanKeepSessions
		locks    = backend.CanLock | sessions
		fences   = backend.CanFence | locks | transact
		expire   = backend.CanExpire
		changes  = backend.CanReportChanges
	)
	return []group{
		{cases: slices.Concat(popCases, singleCases, conditionCases, listCases, pageCases,
			iterateCases, limitCases, concurrentCases, shutdownCases)},
		{needs: transact, cases: slices.Concat(txnCases, txnLimitCases, txCases, isolationCases, bankCases)},
		{needs: watch, cases: watchCases},
		{needs: watch | transact, cases: watchTxnCases},
		{needs: sessions, cases: sessionCases},
		{needs: sessions, timed: true, cases: sessionTimeCases},
		{needs: sessions | transact, cases: lockVerbCases},
		{needs: sessions | transact, timed: true, cases: lockVerbTimeCases},
		{needs: sessions | transact | watch, cases: watchLockVerbCases},
		{needs: locks, cases: lockCases},
		{needs: locks, timed: true, cases: lockTimeCases},
		{needs: fences, cases: fenceCases},
		{needs: expire, cases: expireCases},
		{needs: expire | locks, cases: expireLockCases},
		{needs: expire | watch | transact, timed: true, cases: expireTimeCases},
		{needs: transact | watch | locks | fences, cases: optionalShutdownCases},
		{needs: changes, cases: changesCases},
		{needs: changes | sessions | transact, cases: changesLockVerbCases},
		{needs: changes | expire, timed: true, cases: changesExpireCases},
		{needs: changes | transact, cases: slices.Concat(changesTxnCases, changesPageCases)},
	}
}

func (cs testCase) start(t testing.TB, shared backend.Backend, open func() backend.Backend, opts Options) {
	ctx, cancel := context.WithTimeout(t.Context(), caseTimeout)
	defer cancel()
	cs.run(&check{TB: t, ctx: ctx, b: shared, open: open, opts: opts, prefix: uniquePrefix()})
}

var prefixes atomic.Uint64

// uniquePrefix returns a prefix that no other case has, in this process or,
// very likely, in any other that uses the same backend.
func uniquePrefix() string {
	return fmt.Sprintf("backendtest-%08x/%d/", rand.Uint32(), prefixes.Add(1))
}

// A check is one run of a case, with a backend and a key prefix of its own.
type check struct {
	testing.TB
	ctx    context.Context
	b      backend.Backend
	open   func() backend.Backend
	opts   Options
	prefix string
}

// key returns the full key for name, under the case's prefix.
func (c *check) key(name string) string { return c.prefix + name }

// keys returns the full keys for names.
func (c *check) keys(names ...string) []string {
	keys := make([]string, len(names))
	for i, name := range names {
		keys[i] = c.key(name)
	}
	return keys
}

// numbered returns n keys below dir in byte order.
func (c *check) numbered(dir string, n int) []string {
	keys := make([]string, n)
	for i := range keys {
		keys[i] = c.key(fmt.Sprintf("%s%05d", dir, i))
	}
	return keys
}

// put stores value at name and returns the index.
func (c *check) put(name, value string) uint64 {
	c.Helper()
	index, err := c.b.Put(c.ctx, c.key(name), []byte(value), backend.PutOptions{})
	require.NoError(c, err)
	return index
}

// fill concurrently stores each key with its own name as the value.
func (c *check) fill(keys []string) {
	c.Helper()
	c.parallel(writers, func(w int) error {
		for i := w; i < len(keys); i += writers {
			if _, err := c.b.Put(c.ctx, keys[i], []byte(keys[i]), backend.PutOptions{}); err != nil {
				return err
			}
		}
		return nil
	})
}

// get returns the entry for name, which must exist.
func (c *check) get(name string) *backend.Entry {
	c.Helper()
	e, err := c.b.Get(c.ctx, c.key(name), backend.GetOptions{})
	require.NoError(c, err)
	require.NotNil(c, e, "%q is missing", name)
	require.Equal(c, c.key(name), e.Key)
	return e
}

// missing requires that name does not exist.
func (c *check) missing(name string) {
	c.Helper()
	e, err := c.b.Get(c.ctx, c.key(name), backend.GetOptions{})
	require.NoError(c, err)
	require.Nil(c, e, "%q exists", name)
}

// delete removes name.
func (c *check) delete(name string) {
	c.Helper()
	require.NoError(c, c.b.Delete(c.ctx, c.key(name), backend.DeleteOptions{}))
}

// list runs q, whose Prefix and After are relative to the case's prefix.
func (c *check) list(q backend.ListQuery) *backend.ListResult {
	c.Helper()
	q.Prefix = c.prefix + q.Prefix
	if q.After != "" {
		q.After = c.prefix + q.After
	}
	res, err := c.b.List(c.ctx, q)
	require.NoError(c, err)
	require.NotNil(c, res)
	return res
}

// listed returns the only entry under the case's prefix.
func (c *check) listed() *backend.Entry {
	c.Helper()
	items := c.list(backend.ListQuery{Values: true}).Items
	require.Len(c, items, 1)
	return items[0].Entry
}

// names requires that q lists exactly these names, in order.
func (c *check) names(q backend.ListQuery, names ...string) {
	c.Helper()
	require.Equal(c, c.keys(names...), c.list(q).Names(), "query %+v", q)
}

// fails requires that err is a well-formed *backend.Error with the code want, a message and, if key is not
// empty, that key. It returns the error.
func (c *check) fails(err error, want backend.Code, key string) *backend.Error {
	c.Helper()
	require.Error(c, err)
	require.Equal(c, want, backend.CodeOf(err), "code of error %q", err)
	require.ErrorIs(c, err, &backend.Error{Code: want})
	var e *backend.Error
	require.True(c, errors.As(err, &e), "%q (%T) is not a *backend.Error", err, err)
	require.True(c, e.Code.Known(), "code %d is not known", e.Code)
	require.NotEmpty(c, e.Message)
	if key != "" {
		require.Equal(c, key, e.Key, "key of error %q", err)
	}
	return e
}

// parallel runs n workers, waits for them, and fails the case if any returned an error.
func (c *check) parallel(n int, work func(worker int) error) {
	c.Helper()
	errs := make([]error, n)
	var wg sync.WaitGroup
	for w := range n {
		wg.Go(func() { errs[w] = work(w) })
	}
	wg.Wait()
	require.NoError(c, errors.Join(errs...))
}

// fatal reports whether a worker must stop after err, because the error is not retryable or there is no
// time left to retry.
func (c *check) fatal(err error) bool {
	return err != nil && (c.ctx.Err() != nil || !retryable(err) && !errors.Is(err, backend.ErrTxnConflict))
}

// retryable reports whether err means that nothing was changed and the call may be retried.
func retryable(err error) bool {
	return errors.Is(err, backend.ErrConflict) || errors.Is(err, backend.ErrNotReady)
}
