//go:build nodesim

package nodesim

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/internal/testutil/history"
)

var onlyWorkload = flag.String("workload", "", "run this workload, whichever the seed would select")

// storage is what both a node and its HTTP API offer.
type storage interface {
	backend.Backend
	backend.Transactional
	backend.Sessions
	backend.Fencer
	backend.Watcher
	backend.ChangeFeed
}

// callers runs the workloads by which safety is judged.
type callers struct {
	*world
	crew
	calls, succeeded, lastValue int
	checks                      []func()
	audits                      []audit
	// cold is nil in the scenarios that undo writes.
	cold *registers
	// healthy is set for the final reads, which must succeed.
	healthy []*machine
}

// An audit reads all keys of a workload, which adds to its history, and finally checks that history.
type audit struct{ read, check func() }

// start starts the cold keys, the bursts and one of the workloads. Other callers may work beside them.
func (c *callers) start() {
	workloads := map[string]func(*callers){"lists": startLists, "registers": startRegisters, "locks": startLocks, "hosts": startHosts}
	name, http := pick("lists", "lists", "registers", "registers", "locks", "hosts"), oneIn(3)
	if name = cmp.Or(*onlyWorkload, name); workloads[name] == nil {
		c.failf("usage", "there is no workload %q; callers_test.go lists them", name)
	}
	c.logf("WORKLOAD %s, HTTP %v", name, http)
	if http {
		startHTTP(c)
	}
	c.startCold()
	workloads[name](c)
	if name != "locks" && oneIn(3) {
		startLocks(c)
	}
	if oneIn(4) {
		startBulk(c)
	}
	if http || oneIn(4) {
		startConsul(c)
	}
	if oneIn(4) {
		c.Go(c.useLimit)
	}
	startBursts(c)
	c.loop(1, 3*time.Second, c.inspect)
}

// loopAtMost is loop for one caller that makes a limited number of steps, so that it adds little to a long scenario.
func (c *callers) loopAtMost(steps int, pause time.Duration, step func()) {
	c.loop(1, pause, func() {
		if steps > 0 {
			steps--
			step()
		}
	})
}

// finally adds a check to the judgment of safety.
func (c *callers) finally(check func()) { c.checks = append(c.checks, check) }

func (c *callers) judgeSafety(healthy []*machine) {
	defer with(&c.healthy, healthy)()
	for _, a := range c.audits {
		a.read()
	}
	for _, check := range c.checks {
		check()
	}
}

func (c *callers) unique() int { c.lastValue++; return c.lastValue }

// call runs f at a random node, directly or over HTTP.
func (c *callers) call(what string, f func(context.Context, storage) error) (name string, _ history.Outcome, _ error) {
	return c.callAmong(c.machines, what, f)
}

// callAmong is call for some of the machines.
func (c *callers) callAmong(at []*machine, what string, f func(context.Context, storage) error) (name string, _ history.Outcome, _ error) {
	if c.adminToken != "" && oneIn(2) {
		return c.callAtOneOf(at, "HTTP "+what, func(ctx context.Context, p *process) error { return f(ctx, p.httpClient(c.adminToken)) })
	}
	return c.callAtOneOf(at, what, func(ctx context.Context, p *process) error { return f(ctx, p.node) })
}

// callAt runs f at a random process.
func (c *callers) callAt(what string, f func(context.Context, *process) error) (name string, _ history.Outcome, _ error) {
	return c.callAtOneOf(c.machines, what, f)
}

func (c *callers) callAtOneOf(at []*machine, what string, f func(context.Context, *process) error) (name string, _ history.Outcome, _ error) {
	up := c.where(func(m *machine) bool { return m.up() && slices.Contains(at, m) })
	timeout := pick(2*time.Second, 2*time.Second, 500*ms, 500*ms, 6*time.Second, rand.N(6*c.far+4*c.sync))
	if oneIn(50) { // outlasts a fault, and the cleanup that others do meanwhile
		timeout = time.Minute
	}
	if c.healthy != nil {
		up, timeout = c.healthy, callBound
	}
	if len(up) == 0 {
		return what, history.Aborted, backend.ErrNotReady
	}
	return c.record(what, pick(up...).proc, timeout, f)
}

// record runs a call, logs it and classifies its result. The answer of a process that has crashed does not
// reach the caller.
func (c *callers) record(what string, p *process, timeout time.Duration, f func(context.Context, *process) error) (name string, _ history.Outcome, _ error) {
	began := c.now()
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	err := f(ctx, p)
	c.calls++
	name = fmt.Sprintf("%s at %s since %.4f", what, p, began.Seconds())
	c.logf("call %s: %v", name, err)
	switch code, late := backend.CodeOf(err), c.now()-began-timeout; {
	case p.dead:
		return name, history.Indeterminate, backend.ErrUnknownOutcome
	case late > lateBound && p.lastStalled <= began: // a member stores fences synchronously
		c.failf("progress", "%s returned %v after its deadline", name, late)
	case err == nil:
		c.succeeded++
		return name, history.Committed, nil
	case c.healthy != nil:
		c.failf("progress", "%s: %v", name, err)
	case code == backend.Internal && !p.mayExit, code == backend.Invalid:
		c.failf("safety", "%s has the wrong kind of error, %v: %v", name, code, err)
	case code == backend.UnknownOutcome, code == backend.Closed, code == backend.Internal:
		return name, history.Indeterminate, err
	}
	return name, history.Aborted, err
}

func (c *callers) get(key string) (e *backend.Entry, ok bool) {
	_, _, err := c.call("get "+key, func(ctx context.Context, s storage) (err error) {
		e, err = s.Get(ctx, key, backend.GetOptions{})
		return err
	})
	return e, err == nil
}

// mustGet is get for the final reads.
func (c *callers) mustGet(key string) *backend.Entry {
	e, _ := c.get(key)
	return e
}

// inspect runs one of an operator's harmless commands. It may fail, but must return in time and break nothing.
func (c *callers) inspect() {
	command := pick("status", "ring", "members", "locate", "verify", "zones", "sessions", "fences")
	c.callAt(command, func(ctx context.Context, p *process) error {
		switch n := p.node; command {
		case "status":
			n.Statuses(ctx)
		case "ring":
			n.Ring(ctx)
		case "members":
			n.Members(ctx)
		case "locate":
			n.Locate(ctx, "lock")
		case "verify":
			n.Verify(ctx, ringadmin.VerifyQuery{Repair: oneIn(2)})
		case "zones":
			n.Zones(ctx)
		case "sessions":
			n.Sessions(ctx)
		case "fences":
			n.Fences(ctx)
		}
		return nil
	})
}

// A value is a list of numbers.
func encode(list ...int) []byte { return []byte(strings.Trim(fmt.Sprint(list), "[]")) }

func numbers(e *backend.Entry) (list []int) {
	for f := range strings.FieldsSeq(string(orEmpty(e).Value)) {
		n, _ := strconv.Atoi(f)
		list = append(list, n)
	}
	return list
}

// number returns the first number of a value, or 0.
func number(e *backend.Entry) int { return append(numbers(e), 0)[0] }

func orEmpty(e *backend.Entry) *backend.Entry { return cmp.Or(e, &backend.Entry{}) }

// readPrefix reads a prefix as a "list", as "names" or as a "tree", which is a transaction.
func readPrefix(ctx context.Context, s storage, prefix, how string) (map[string]*backend.Entry, error) {
	if how != "tree" {
		return byName(s.List(ctx, backend.ListQuery{Prefix: prefix, Values: how == "list"}))
	}
	res, err := s.Txn(ctx, []backend.TxnOp{{Verb: backend.VerbGetTree, Key: prefix}})
	if err != nil {
		return nil, err
	}
	entries := map[string]*backend.Entry{}
	for _, r := range res.Results {
		entries[r.Entry.Key] = r.Entry
	}
	return entries, nil
}

func byName(res *backend.ListResult, err error) (map[string]*backend.Entry, error) {
	if err != nil {
		return nil, err
	}
	entries := map[string]*backend.Entry{}
	for _, item := range res.Items {
		entries[item.Name] = orEmpty(item.Entry)
	}
	return entries, nil
}
