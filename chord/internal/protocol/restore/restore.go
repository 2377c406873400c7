package restore

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/internal/backup/standby"
)

// These suffixes mark a restore's name while it has changed nothing, after ring.ClearingSuffix, and while it
// deletes what it wrote. They are stored in the configuration, where other restores match them. MaxName is the maximum
// length of a name without a prefix or a suffix.
const (
	checking = ", checking"
	filling  = ", filling"
	undoing  = ", undoing"
	MaxName  = ring.MaxName - len(checking) - len(standby.Updating)
)

const (
	// startTimeout is how long a restore tries to acquire the ring, and ownerTimeout is how long it tries
	// to change the configuration after that. A membership change may delay either.
	startTimeout = 10 * time.Second
	ownerTimeout = 5 * time.Minute
	// retryPause is the time between two tries.
	retryPause = 100 * time.Millisecond
)

// Request describes a restore.
type Request struct {
	// Name must never have been used for another restore of the ring.
	Name string
	// Replace allows the restore to delete keys.
	Replace bool
	// From and Hold are as in ringadmin.RestoreOptions.
	From, Hold string
	// CheckRoom, if not nil, returns an error if the snapshot would not fit. It is called only before keys are
	// deleted, so that a wrong estimate cannot keep a ring empty or stopped.
	CheckRoom func() error
	// Entries calls take once for each of the snapshot's keys.
	Entries func(take func(*backend.Entry) error) error
	// Finish, if not nil, writes the rest of the snapshot in the restore's term. It is the last step before
	// the ring serves again.
	Finish func(term uint64) error
}

// Result describes a restore that succeeded.
type Result struct {
	// Keys is the number of keys in the ring or, with From, of the changes.
	Keys int
	// Missed lists the members that were down while the ring was cleared.
	Missed []ring.Node
}

// run is one restore.
type run struct {
	Ring
	Request
	// term is the restore's own term, or the term that it is about to end.
	term uint64
}

// Run carries out a restore. If it fails in a ring that was empty, it leaves the ring empty and
// serving. If it fails after it has begun to replace keys, the ring serves nothing until another
// restore succeeds.
func Run(r Ring, req Request) (Result, error) {
	x := &run{Ring: r, Request: req}
	if x.Hold != "" {
		x.Name = standby.Updating + x.Name
	}
	wasEmpty, err := x.acquire()
	if err != nil {
		return Result{}, err
	}
	res, err := x.replace()
	switch {
	case err == nil:
		return res, x.open()
	case errors.Is(err, ErrSuperseded):
		return Result{}, err
	case wasEmpty:
		return Result{}, x.cleanUp(err, (*run).undo)
	}
	return Result{}, halted(admitDeletion(err))
}

// acquire puts the restore's name into the configuration, provided that the restore may delete the ring's
// contents. It reports whether the ring was empty.
func (x *run) acquire() (wasEmpty bool, err error) {
	var conf *ring.Configuration
	conf, x.term = x.Current()
	if err := x.checkStandby(conf); err != nil {
		return false, err
	}
	switch {
	case conf.Restoring == "":
		// This first check only avoids stopping a ring that holds keys.
		if wasEmpty, err = x.check(); err != nil {
			return false, err
		}
		if !wasEmpty || !holds(ruleCheckStopped) {
			return wasEmpty, x.rename(x.Name, startTimeout)
		}
	case !strings.HasSuffix(conf.Restoring, checking) || !holds(ruleCheckAgain):
		return false, x.rename(x.Name, startTimeout) // an earlier restore has already given up the ring's contents
	}
	if err := x.rename(x.Name+checking, startTimeout); err != nil {
		return false, err
	}
	if wasEmpty, err = x.check(); err == nil {
		err = x.rename(x.Name, ownerTimeout)
	}
	if err != nil {
		return false, x.cleanUp(err, func(x *run) error { return x.rename("", ownerTimeout) })
	}
	return wasEmpty, nil
}

// check reports whether the ring is empty. Without Replace, a ring that is not empty is an error.
func (x *run) check() (empty bool, err error) {
	page, err := x.list("", "", 1)
	switch {
	case err != nil:
		return false, err
	case len(page.Items) > 0 && !x.Replace:
		return false, backend.Errorf(backend.Invalid, page.Items[0].Name, "the ring holds keys; nothing was changed. Restore into an empty ring, or add -replace (?replace over HTTP) to delete them")
	case len(page.Items) > 0 && x.CheckRoom != nil:
		return false, x.CheckRoom()
	}
	return len(page.Items) == 0, nil
}

// cleanUp lets the ring serve again after a failure, and returns that failure.
func (x *run) cleanUp(failure error, do func(x *run) error) error {
	err := x.Detached(func(r Ring) error { return do(&run{Ring: r, Request: x.Request, term: x.term}) })
	if err == nil || errors.Is(err, ErrSuperseded) {
		return failure
	}
	return halted(annotate(failure, "", fmt.Sprintf("; cleaning up failed too (%v)", err)))
}

// undo empties the ring and reopens it. It does so in a new term, which ends any writes that the restore
// has abandoned.
func (x *run) undo() error {
	if err := x.rename(x.Name+undoing, ownerTimeout); err != nil {
		return err
	}
	if _, err := x.clear(); err != nil {
		return err
	}
	return x.rename("", ownerTimeout)
}

// open lets the ring serve the snapshot, or leaves it a standby.
func (x *run) open() error {
	if err := x.rename(x.Hold, ownerTimeout); err != nil {
		return backend.Errorf(backend.UnknownOutcome, "", "all keys were written, but the ring may not serve them; see chord-plugin status: %w", err)
	}
	return nil
}

// rename ends x.term by changing the name in the configuration with compare-and-set, and adopts the
// following term as the restore's.
func (x *run) rename(name string, timeout time.Duration) error {
	var proposed uint64 // the epoch of the last proposal
	var why error
	for end := x.Now() + timeout; ; {
		conf, term := x.Current()
		if conf.Restoring == name && (name != "" || term == proposed) { // the empty name is not unique
			x.term = term
			x.Announce()
			return nil
		}
		if term != x.term && holds(ruleOwner) {
			return overtaken()
		}
		if why != nil {
			if x.Now() <= end && x.Sleep(retryPause) == nil {
				why = nil
				continue
			}
			if proposed > conf.Epoch && conf.Restoring == "" { // a minority may have accepted the name
				return annotate(why, "", "; no key was changed, but the ring may still stop for this restore: if chord-plugin status says so, run it again")
			}
			return why
		}
		if conf.Joint() {
			why = backend.Errorf(backend.NotReady, "", "a ring change is in progress; restore after it has finished")
			continue
		}
		proposed = conf.Epoch + 1
		if err := x.Propose(conf, name); err != nil {
			why = annotate(err, "change the ring's configuration: ", "")
		} else {
			why = backend.Errorf(backend.NotReady, "", "the ring's configuration keeps changing; try again")
		}
	}
}

// inTerm runs do in the restore's term.
func (x *run) inTerm(do func(r Registers) error) error { return x.explain(x.InTerm(x.term, do)) }

// explain replaces an error with ErrSuperseded if the restore's term has ended.
func (x *run) explain(err error) error {
	if _, term := x.Current(); err != nil && term != x.term {
		return overtaken()
	}
	return err
}

// replace makes the ring hold the snapshot and nothing else.
func (x *run) replace() (res Result, err error) {
	if x.From != "" {
		return x.patch()
	}
	if res.Missed, err = x.clear(); err != nil {
		return res, err
	}
	if len(res.Missed) > 0 {
		if err := x.rename(x.Name+filling, ownerTimeout); err != nil {
			return res, err
		}
	}
	written, expiring, err := x.fill()
	if err != nil {
		return res, x.explain(err)
	}
	if err := x.eachKey("", func(string) error { res.Keys++; return nil }); err != nil {
		return res, err
	}
	// Members of versions without terms may have accepted earlier writes.
	if res.Keys > written || res.Keys < written-expiring {
		return res, backend.Errorf(backend.Conflict, "", "%d keys were written, but the ring holds %d: writes from before the restore got through; stop the hosts and restore again", written, res.Keys)
	}
	if x.Finish != nil {
		err = x.explain(x.Finish(x.term))
	}
	return res, err
}

// fill writes the snapshot's keys. It returns how many it wrote, and how many of them expire.
func (x *run) fill() (written, expiring int, err error) {
	err = x.Concurrently(func(add func(int, func() error) error) error {
		return x.Entries(func(e *backend.Entry) error {
			if written++; e.ExpiresAfter > 0 {
				expiring++
			}
			c := register.Change{Kind: register.Put, Data: e.Value, Flags: e.Flags, Expires: e.ExpiresAfter}
			if x.From != "" && e.Value == nil {
				c = register.Change{Kind: register.Delete}
			}
			return add(len(e.Key)+len(e.Value), func() error {
				_, err := x.change(e.Key, c)
				return err
			})
		})
	})
	return written, expiring, err
}

// change changes a key regardless of conflicting transactions or sessions, and returns its modify index.
func (x *run) change(key string, c register.Change) (index uint64, err error) {
	err = x.inTerm(func(r Registers) error {
		res, err := x.Transactions().Change(r, key, c)
		if index = res.Index; err == nil && res.Outcome != register.Done {
			return fmt.Errorf("key %q: the change ended as %v", key, res.Outcome)
		}
		return err
	})
	return index, err
}
