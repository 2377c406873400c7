package chord

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/register"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

var _ backend.Restorer = (*Node)(nil)

const (
	// restoreTries is how often the ring is told that something is being restored, or is there,
	// while it changes. Between two tries is restorePause.
	restoreTries = 100
	restorePause = 100 * time.Millisecond
	// restoreOne bounds the writing of one key, restoreUndo the deletion of what was restored
	// into an empty ring until that failed.
	restoreOne  = time.Minute
	restoreUndo = 10 * time.Minute
)

// restored returns an error while a snapshot is being put in place of what the ring holds.
func (n *Node) restored(ctx context.Context) error {
	st, err := n.serving(ctx, "")
	if err != nil {
		return err
	}
	return beingRestored(st.placement.Configuration())
}

func beingRestored(conf *ring.Configuration) error {
	if conf.Restoring == "" {
		return nil
	}
	return backend.Errorf(backend.NotReady, "", "the ring serves nothing until its snapshot is restored, which began %s. If nobody does that any more, run chord-plugin snapshot restore again, or with -abandon", conf.Restoring)
}

// Restore implements backend.Restorer.
func (n *Node) Restore(ctx context.Context, opts backend.RestoreOptions, entries func(take func(*backend.Entry) error) error) (keys int, err error) {
	st, err := n.serving(ctx, "")
	if err != nil {
		return 0, err
	}
	if !n.atLevel(largeLevel) {
		return 0, backend.Errorf(backend.NotReady, "", "members of an older version would serve what is not there yet; upgrade them first (see the ring's level)")
	}
	fresh := false
	if st.placement.Configuration().Restoring == "" {
		page, err := n.List(ctx, backend.ListQuery{Limit: 1})
		if err != nil {
			return 0, err
		}
		if fresh = len(page.Items) == 0; !fresh && !opts.Replace {
			return 0, backend.Errorf(backend.Invalid, page.Items[0].Name, "the ring holds keys; nothing was changed. Restore into an empty ring, or have what is there replaced")
		}
	}
	what := time.Now().UTC().Format(time.RFC3339) + " at " + n.cfg.Name
	if err := n.setRestoring(ctx, what); err != nil {
		return 0, err
	}
	keys, err = n.fill(ctx, what, entries)
	if err != nil && fresh { // there is nothing that anybody could miss
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), restoreUndo)
		defer cancel()
		if undone := n.clear(ctx); undone != nil {
			return keys, errors.Join(err, fmt.Errorf("the ring serves nothing until a snapshot is restored: %w", undone))
		}
		return 0, err
	}
	return keys, err
}

// clear has the ring serve that it holds nothing.
func (n *Node) clear(ctx context.Context) error {
	if err := n.empty(ctx); err != nil {
		return err
	}
	return n.setRestoring(ctx, "")
}

// fill puts entries in place of what the ring holds, and has it serve them.
func (n *Node) fill(ctx context.Context, what string, entries func(take func(*backend.Entry) error) error) (keys int, err error) {
	if err := n.empty(ctx); err != nil {
		return 0, fmt.Errorf("delete what the ring held: %w", err)
	}
	var done, mortal atomic.Int64
	err = crewed(ctx, entries, func(e *backend.Entry) int { return len(e.Key) + len(e.Value) }, func(ctx context.Context, e *backend.Entry) error {
		err := n.underWay(what)
		if err == nil {
			err = n.write(ctx, e)
		}
		if err == nil {
			done.Add(1)
			if e.ExpiresAfter > 0 {
				mortal.Add(1)
			}
		}
		return err
	})
	if err != nil {
		return int(done.Load()), err
	}
	there := 0
	if err := n.ReadInstant(ctx, func(at backend.Instance) error {
		return at.Each("", false, func(*backend.InstantEntry) error { there++; return nil })
	}); err != nil {
		return int(done.Load()), fmt.Errorf("all was written, and then could not be counted: %w", err)
	}
	if written := int(done.Load()); there > written || there < written-int(mortal.Load()) {
		return there, backend.Errorf(backend.Conflict, "", "%d keys were written, and there are %d: writes from before were still under way; restore again", written, there)
	}
	if err := n.underWay(what); err != nil {
		return there, err
	}
	return there, n.setRestoring(ctx, "")
}

// underWay returns an error if somebody restores something else by now.
func (n *Node) underWay(what string) error {
	if now := n.ring.Load().placement.Configuration().Restoring; now != what {
		return backend.Errorf(backend.Conflict, "", "this was given up for what was begun later: %q", now)
	}
	return nil
}

// setRestoring has the ring serve nothing, or all that it holds.
func (n *Node) setRestoring(ctx context.Context, what string) error {
	for try := range restoreTries {
		if try > 0 {
			if err := pause(ctx, restorePause); err != nil {
				return backend.Errorf(backend.NoQuorum, "", "the caller's time was over before the ring knew what is being restored: %w", err)
			}
		}
		if done, err := n.reconfigurer.driver.Restore(ringSteps{n}, what); done || err != nil {
			n.spreadNews(ctx, func(_ *ring.Configuration, _, late int) bool { return late == 0 })
			return failure(err, backend.Conflict)
		}
	}
	return backend.Errorf(backend.NotReady, "", "a change of the ring is under way; restore when it is over")
}

// empty ends all sessions and deletes all keys of hosts.
func (n *Node) empty(ctx context.Context) error {
	all, err := n.Sessions(ctx)
	if err != nil {
		return err
	}
	err = eachOf(len(all), func(i int) error { return n.DestroySession(ctx, all[i].ID) })
	if err != nil {
		return err
	}
	return crewed(ctx, func(give func(string) error) error {
		for key, err := range n.Keys(ctx, "") {
			if err == nil {
				err = give(key)
			}
			if err != nil {
				return err
			}
		}
		return nil
	}, func(key string) int { return len(key) }, func(ctx context.Context, key string) error {
		return again(ctx, func(ctx context.Context) error { return n.Delete(ctx, key, backend.DeleteOptions{}) })
	})
}

// write stores an entry as it was.
func (n *Node) write(ctx context.Context, e *backend.Entry) error {
	if err := n.limits.CheckKey(e.Key); err != nil {
		return err
	}
	if err := n.limits.CheckValue(e.Key, e.Value); err != nil {
		return err
	}
	return again(ctx, func(ctx context.Context) error {
		_, err := n.change(ctx, e.Key, register.Change{Kind: register.Put, Data: e.Value, Flags: e.Flags, Expires: e.ExpiresAfter})
		return err
	})
}

// again carries out what may be repeated, until it is done or its time is over.
func again(ctx context.Context, do func(ctx context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, restoreOne)
	defer cancel()
	for {
		err := do(ctx)
		switch backend.CodeOf(err) {
		case backend.NoQuorum, backend.UnknownOutcome, backend.NotReady, backend.Conflict, backend.TxnConflict:
			if ctx.Err() == nil && pause(ctx, restorePause) == nil {
				continue
			}
		}
		return err
	}
}

// Restore is Node's.
func (i *Instance) Restore(ctx context.Context, opts backend.RestoreOptions, entries func(take func(*backend.Entry) error) error) (keys int, err error) {
	return i.Node().Restore(ctx, opts, entries) // entries can be read but once
}
