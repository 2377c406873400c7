//go:build nodesim

package nodesim

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

const (
	// recoveryBound is the time after the last fault within which every node serves and ring changes end.
	recoveryBound = 3 * time.Minute
	// callBound is the time within which a call succeeds at a healthy node that has a healthy majority.
	callBound = 10 * time.Second
	// listTrips is how many round trips a listing of all keys may add to callBound. A run leaves up to 3,000 keys, and
	// a page has as few as 16.
	listTrips = 200
	// lateBound is how long after its deadline any call may return. A snapshot still tells the members
	// to resume, and then to drop their views.
	lateBound = 5 * time.Second
	// maxUnanswered is how many transactions may end as unknown because they were forwarded to a faulty member.
	maxUnanswered = 6
)

// serves reports why the node cannot write or list.
func (m *machine) serves() error {
	if !m.up() {
		return fmt.Errorf("%s is not running", m)
	}
	n, ctx := m.proc.node, within(callBound)
	var query backend.ListQuery
	if m.lag > 0 { // With small limits, all keys take more round trips than a slow link allows in callBound.
		query.Prefix = "serves/"
	}
	err := setBoth(ctx, n, "serves/"+m.name, nil)
	if err == nil {
		_, err = n.List(within(callBound+listTrips*2*m.w.far), query)
	}
	if err != nil {
		return fmt.Errorf("%s does not serve: %w", m, err)
	}
	return nil
}

// judgeRecovery requires that the ring becomes whole again by itself.
func (w *world) judgeRecovery() {
	w.await("progress", recoveryBound, func() error {
		err := w.settled()
		for _, m := range w.others() {
			if err == nil {
				err = m.serves()
			}
		}
		return cmp.Or(err, w.settled())
	})
}

// settled reports what the ring has yet to do about its members, zones, level and damage.
func (w *world) settled() error {
	conf, level := w.configuration(), ring.Level
	if conf == nil || conf.Joint() {
		return errors.New("the ring has no final configuration")
	}
	w.confirmZones()
	for _, m := range w.others() {
		if !m.up() || m.core().State() == nil || m.core().State().Placement.Configuration().Epoch != conf.Epoch {
			return fmt.Errorf("%s is not in epoch %d", m, conf.Epoch)
		}
		if self, in := conf.Member(m.proc.node.ID()); !m.client && !m.proc.leaving && (!in || self.Zone != m.zone) {
			return fmt.Errorf("%s is not a member in zone %q", m, m.zone)
		}
		if m.core().Damaged() {
			return fmt.Errorf("%s has not repaired its damage", m)
		}
		level = min(level, cmp.Or(m.heldLevel, m.level))
	}
	if len(w.members()) != len(conf.New.Members) {
		return fmt.Errorf("some of the members %v are gone", conf.Names())
	}
	if conf.Level != level {
		return fmt.Errorf("the ring is at level %d, and its nodes support %d", conf.Level, level)
	}
	return nil
}

// confirmZones confirms a change that lowers the number of copies, which by design waits for an operator.
func (w *world) confirmZones() {
	n := pick(w.running()...).proc.node
	if report, err := n.Zones(within(callBound)); err == nil && report.Unconfirmed != nil {
		w.logf("OPERATOR confirm: %v", errOf(n.ConfirmZones(within(callBound), report.Unconfirmed.ID)))
	}
}

// lastingFault returns the fault that the flag names, or any local one.
func lastingFault() fault {
	if i := slices.IndexFunc(localFaults, func(f fault) bool { return f.name == *lasting }); i >= 0 {
		return localFaults[i]
	}
	return pick(localFaults...)
}

// beginLastingFault gives a fault to a member that the ring can do without, if there is one. Another node may
// then restart, so that it has never seen that member healthy.
func (w *world) beginLastingFault() (healthy []*machine, heal func()) {
	sick := pick(w.members()...)
	if !w.configuration().Covers(func(m ring.Member) bool { return m.Name != sick.name }) {
		return w.running(), func() {}
	}
	healthy, heal = w.others(sick), sick.inject(lastingFault())
	if m := pick(healthy...); oneIn(3) {
		time.Sleep(rand.N(time.Minute))
		m.inject(pick(crash, shutdown))()
		for _, m := range healthy {
			w.await("progress", time.Minute, m.serves)
		}
	}
	return healthy, heal
}

// judgeLoad keeps using the same few keys at all nodes. Each call must succeed at a healthy node, and at a member
// whose only fault is a full disk. The nodes must not accumulate garbage.
func (w *world) judgeLoad(healthy []*machine) {
	session, release := w.holdLock(healthy[0])
	defer release()
	serving := w.where(func(m *machine) bool { return slices.Contains(healthy, m) || m.disk.full })
	var load, sickLoad crew
	commits, unanswered := 0, 0
	load.loop(3, 400*ms, func() {
		m, began := pick(serving...), w.now()
		kind, err := m.steadyCall(session)
		if lostAt(err, w.others(healthy...)) && unanswered < maxUnanswered { // nodes must learn to avoid that member
			unanswered++
		} else if err != nil && !w.undecidable(err, began) {
			w.failf("progress", "%s at the healthy %s failed after %v: %v", kind, m, w.now()-began, err)
		}
		if strings.HasSuffix(kind, "txn") {
			commits++
		}
	})
	for _, m := range w.others(serving...) {
		sickLoad.loop(1, time.Second, func() {
			if m.up() {
				m.steadyCall(session)
			}
		})
	}
	w.judgeGrowth(&commits)
	sickLoad.over = true // its call may hang in the disk
	load.stop()
}

// lostAt reports whether err is the unknown outcome of a transaction that was forwarded to one of the machines.
func lostAt(err error, sick []*machine) bool {
	return backend.CodeOf(err) == backend.UnknownOutcome && slices.ContainsFunc(sick, func(m *machine) bool {
		return strings.Contains(err.Error(), "forwarded to "+m.name+",")
	})
}

// undecidable reports whether err is an unknown outcome that a restart explains. If a reply about a missing key is
// lost or late, an owner that has just restarted cannot rule out that the key was written and collected.
func (w *world) undecidable(err error, began time.Duration) bool {
	return backend.CodeOf(err) == backend.UnknownOutcome && w.now()-min(began, w.lastStart) < callBound/2
}

// holdLock locks the key "held" for the writes that check a lock.
func (w *world) holdLock(at *machine) (session string, release func()) {
	n := at.proc.node
	must := func(call func() error) {
		began := w.now()
		err := call()
		if w.undecidable(err, began) {
			err = call()
		}
		if err != nil {
			w.failf("progress", "lock at the healthy %s: %v", at, err)
		}
	}
	var s *backend.Session
	must(func() (err error) {
		s, err = n.CreateSession(within(callBound), backend.SessionOptions{TTL: time.Hour, LockDelay: backend.NoLockDelay})
		return err
	})
	must(func() error {
		return errOf(n.Txn(within(callBound), []backend.TxnOp{{Verb: backend.VerbLock, Key: "held", Session: s.ID}}))
	})
	return s.ID, func() {
		if err := n.DestroySession(within(callBound), s.ID); err != nil {
			w.failf("progress", "unlock at the healthy %s: %v", at, err)
		}
	}
}

func checkedPut(ctx context.Context, s storage, key, session string) error {
	return errOf(s.Txn(ctx, []backend.TxnOp{{Verb: backend.VerbCheckSession, Key: "held", Session: session}, {Verb: backend.VerbSet, Key: key}}))
}

func (m *machine) steadyCall(session string) (kind string, err error) {
	kind = pick("get", "put", "delete", "txn", "txn", "txn", "checked txn", "list", "tree", "renew")
	return kind, m.use(kind, fmt.Sprint("steady/", rand.N(12)), session, callBound)
}

// use makes one call with a key, or with its folder.
func (m *machine) use(kind, key, session string, timeout time.Duration) (err error) {
	n, began := m.proc.node, m.w.now()
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	switch kind {
	case "get":
		_, err = n.Get(ctx, key, backend.GetOptions{})
	case "put":
		_, err = n.Put(ctx, key, make([]byte, rand.N(100)), backend.PutOptions{})
	case "delete":
		err = n.Delete(ctx, key, backend.DeleteOptions{})
	case "txn":
		err = setBoth(ctx, n, key, make([]byte, rand.N(100)))
	case "checked txn":
		err = checkedPut(ctx, n, key, session)
	case "renew":
		_, err = n.RenewSession(ctx, session)
	default:
		_, err = readPrefix(ctx, n, path.Dir(key)+"/", kind)
	}
	m.w.logf("call %s %s at %s since %.4f: %v", kind, key, m, began.Seconds(), err)
	return err
}

// judgeBusyPrefix requires that writers who never pause do not starve a reader of their prefix.
func (w *world) judgeBusyPrefix() {
	var writers crew
	defer writers.stop()
	for i := range 8 {
		n := pick(w.running()...).proc.node
		writers.loop(1, w.far, func() {
			if _, err := n.Put(within(callBound), fmt.Sprint("busy/", i), nil, backend.PutOptions{}); err != nil {
				w.failf("progress", "put to a busy prefix: %v", err)
			}
		})
	}
	time.Sleep(5 * (w.far + w.sync))
	m, how := pick(w.running()...), pick("list", "tree")
	if _, err := readPrefix(within(callBound), m.proc.node, "busy/", how); err != nil {
		w.failf("progress", "%s of a busy prefix at %s: %v", how, m, err)
	}
}
