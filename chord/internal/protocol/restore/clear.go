package restore

import (
	"errors"
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/fence"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/listing"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

const (
	// pageKeys is the number of keys that are listed at a time.
	pageKeys = 4096
	// memberTimeout is how long a member that appears to be up may take to answer.
	memberTimeout = 20 * time.Second
	// fenceWeight is the job size of raising a fence. It keeps the concurrency low, because each such job
	// contacts all members.
	fenceWeight = 4 << 20
)

// errSilent means that a member does not answer.
var errSilent = errors.New("the member does not answer")

// clear removes everything that hosts have stored in the ring. It returns the members that it could not ask
// for their leftovers. If there are any, it leaves the ring in a clearing configuration, in which nothing can be written.
func (x *run) clear() (missed []ring.Node, err error) {
	if err := x.forAll(register.SessionPrefix, 0, x.endSession); err != nil {
		return nil, annotate(err, "end the sessions: ", "")
	}
	err = x.forAll("", 0, func(key string) error {
		_, err := x.change(key, register.Change{Kind: register.Delete})
		return err
	})
	if err == nil && holds(ruleLeftovers) {
		missed, err = x.eachLeftover(func(key string) error {
			_, err := x.overwrite(key)
			return err
		})
	}
	if err != nil {
		return nil, annotate(err, "delete the ring's keys: ", "")
	}
	if err := x.forAll(register.FencePrefix, fenceWeight, x.raiseFence); err != nil {
		return nil, annotate(err, "fence off the lock holders: ", "")
	}
	if len(missed) > 0 {
		err = x.rename(x.Name+ring.ClearingSuffix, ownerTimeout)
	}
	return missed, err
}

func (x *run) endSession(key string) error {
	return x.inTerm(func(r Registers) error {
		_, err := r.Change(key, register.Change{Kind: register.End})
		return err
	})
}

// overwrite leaves a tombstone that supersedes everything that any owner has accepted for a key. It writes
// before it deletes, because a delete alone writes nothing if its quorum finds no value. It returns the
// stamp of the write.
func (x *run) overwrite(key string) (stamp uint64, err error) {
	if stamp, err = x.change(key, register.Change{Kind: register.Put}); err != nil {
		return 0, err
	}
	_, err = x.change(key, register.Change{Kind: register.Delete})
	return stamp, err
}

// raiseFence raises the fence in a fence register. A lock's token is the stamp of the change that acquired
// it, so the stamp of a write to the lock's key is above all earlier tokens and below all later ones.
func (x *run) raiseFence(key string) error {
	if !holds(ruleFences) {
		return nil
	}
	lock := strings.TrimPrefix(key, register.FencePrefix)
	token, err := x.overwrite(lock)
	if err != nil {
		return err
	}
	return x.inTerm(func(r Registers) error { return fence.Raise(r, lock, token) })
}

// forAll calls do concurrently for each key under a prefix. weight is added to the size of each job.
func (x *run) forAll(prefix string, weight int, do func(key string) error) error {
	return x.Concurrently(func(add func(int, func() error) error) error {
		return x.eachKey(prefix, func(key string) error {
			return add(len(key)+weight, func() error { return do(key) })
		})
	})
}

// list returns one page of the keys under a prefix.
func (x *run) list(prefix, after string, limit int) (page *backend.ListResult, err error) {
	err = x.inTerm(func(r Registers) (err error) {
		page, err = listing.List(r.Open, x.Transactions(), listing.Query{Prefix: prefix, After: after, Limit: limit})
		return err
	})
	return page, err
}

// eachKey calls do with each key under a prefix, in order.
func (x *run) eachKey(prefix string, do func(key string) error) error {
	for after := ""; ; {
		page, err := x.list(prefix, after, pageKeys)
		if err != nil {
			return err
		}
		for _, it := range page.Items {
			if err := do(it.Name); err != nil {
				return err
			}
			after = it.Name
		}
		if !page.More {
			return nil
		}
	}
}

// eachLeftover calls do concurrently for each host key for which any member holds a value or an intent,
// whether or not it was chosen. It returns the members that did not answer.
func (x *run) eachLeftover(do func(key string) error) (missed []ring.Node, err error) {
	for {
		conf, _ := x.Current()
		missed, err = x.visitMembers(conf, func(member ring.Node) error {
			return x.Concurrently(func(add func(int, func() error) error) error {
				return x.eachHeld(conf, member, func(key string) error {
					return add(len(key), func() error { return do(key) })
				})
			})
		})
		if err != nil {
			return nil, err
		}
		if now, _ := x.Current(); now.Epoch == conf.Epoch { // otherwise cells may have moved between members
			return missed, nil
		}
	}
}

// visitMembers calls visit for one member at a time, and returns the members that are silent. Those that
// appear to be down are first probed together, so that a lost zone costs one timeout and not one per member.
func (x *run) visitMembers(conf *ring.Configuration, visit func(member ring.Node) error) (missed []ring.Node, err error) {
	note := func(member ring.Node, err error) error {
		if errors.Is(err, errSilent) {
			missed = append(missed, member)
			return nil
		}
		return err
	}
	var down []ring.Node
	for _, member := range conf.Nodes() {
		usable := false
		err := x.inTerm(func(r Registers) error {
			usable = r.Usable(member)
			return nil
		})
		switch {
		case err != nil:
		case usable:
			err = note(member, visit(member))
		default:
			down = append(down, member)
		}
		if err != nil {
			return nil, err
		}
	}
	probes, err := x.probe(conf, down)
	if err != nil {
		return nil, err
	}
	for i, member := range down {
		if err = probes[i]; err == nil {
			err = visit(member)
		}
		if err := note(member, err); err != nil {
			return nil, err
		}
	}
	return missed, nil
}

// probe sends a small request to all of the members concurrently, and returns the outcome for each.
func (x *run) probe(conf *ring.Configuration, members []ring.Node) (outcomes []error, err error) {
	outcomes = make([]error, len(members))
	return outcomes, x.Concurrently(func(add func(int, func() error) error) error {
		for i, member := range members {
			err := add(0, func() error {
				_, outcomes[i] = x.page(member, &listing.ScanRequest{Epoch: conf.Epoch, Limit: 1})
				return nil
			})
			if err != nil {
				return err
			}
		}
		return nil
	})
}

// eachHeld calls do for each host key for which one member holds a value or an intent.
func (x *run) eachHeld(conf *ring.Configuration, member ring.Node, do func(key string) error) error {
	q := listing.ScanRequest{Epoch: conf.Epoch, Limit: pageKeys}
	for {
		page, err := x.page(member, &q)
		if err != nil {
			return err
		}
		for _, c := range page.Cells {
			cell, err := register.DecodeCell(c.Cell)
			if err != nil || cell.Value.Live || cell.Value.Intent != nil { // undecodable cells are overwritten too
				if err := do(c.Key); err != nil {
					return err
				}
			}
			q.After = c.Key
		}
		if !page.More {
			return nil
		}
	}
}

// page requests a page of a member's cells, and retries as long as the member may still answer.
func (x *run) page(member ring.Node, q *listing.ScanRequest) (page *listing.ScanReply, err error) {
	end := x.Now() + memberTimeout
	err = x.inTerm(func(r Registers) error {
		for {
			reply, err := r.Page(member, q)
			if err == nil {
				page = reply
				return nil
			}
			if !r.Usable(member) || r.Now() > end || r.Placement().Configuration().Epoch != q.Epoch {
				return nil
			}
			if err := r.Sleep(retryPause); err != nil {
				return err
			}
		}
	})
	if err == nil && page == nil {
		err = errSilent
	}
	return page, err
}
