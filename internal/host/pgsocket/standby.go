package pgsocket

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/hosting"
	pause "github.com/chord-plugin/chord-plugin/internal/base/sleep"
	"github.com/chord-plugin/chord-plugin/internal/extension"
	"github.com/chord-plugin/chord-plugin/internal/host/hostkeys"
	"github.com/chord-plugin/chord-plugin/internal/host/hostsql"
)

// No server reads a write that may still be reverted. A standby would keep it in its cache, because the active server
// announces only the writes that it knows of. So a standby's agent asks the agent that holds the lock (relay.go).
//
// It reads the ring if no agent holds the lock, from before the read until after it. A reversal takes effect only while
// its term has the lock, and servers on the plugin or on Consul's API revert nothing.

const (
	// askTimeout bounds one attempt to ask the other agent, and askPatience all attempts since the last answer. Both are
	// short, because waiting reads can fill the host's pool, which it also needs to ask for the lock.
	askTimeout  = 2 * time.Second
	askPatience = time.Second
	// minAskPause and maxAskPause bound the pause between two attempts.
	minAskPause, maxAskPause = 10 * time.Millisecond, 200 * time.Millisecond
)

var (
	errHolderChanged = errors.New("the active server has changed")
	errTornSnapshot  = backend.Errorf(backend.TxnConflict, "", "%w during the transaction", errHolderChanged)
	errRelayedWrite  = backend.Errorf(backend.Fenced, "", "this server does not hold the lock, and another one was active during the transaction")
)

// An unansweredError is the failure of an attempt that the next one may not have.
type unansweredError struct{ error }

func (e unansweredError) Unwrap() error { return e.error }

// A standbyTx is what a transaction has read as a standby.
type standbyTx struct {
	// id names its snapshot at the other agent. It is 0 until that has been asked.
	id uint64
	// under is nil until a read has been answered.
	under *holder
}

// isRelayed reports whether another agent has answered one of the transaction's reads.
func (t *standbyTx) isRelayed() bool { return t.under != nil && t.under.agent != "" }

// read returns a key or the names in a folder, as the host may see them.
func (c *conn) read(ctx context.Context, read extension.StandbyRead) (*extension.StandbyReply, error) {
	if err := c.host.beginRead(read.Key); err != nil {
		return nil, err
	}
	c.identities.Store(nil)
	if !c.mayBeStandby() || hostkeys.IsShared(read.Key) && !c.standbyTx.isRelayed() {
		reply, err := c.host.readStore(ctx, c.tx, read)
		return reply, c.forwardConflict(err)
	}
	if hostkeys.InIdentities(read.Key) {
		c.identities.Store(c.host.store)
	}
	if !read.List && c.host.store.AssumesMissing(read.Key) {
		return &extension.StandbyReply{}, nil
	}
	began := time.Now()
	reply, err := c.readAsStandby(ctx, read)
	c.host.store.NoteStandbyRead(ctx, read.Key, began, err)
	if err == nil && reply.Found {
		c.host.store.NoteServed(read.Key, reply.Value)
	}
	return reply, c.forwardConflict(err)
}

// noteGivenUp records that the host has canceled a statement or a transaction. A standby that falls behind the changes of
// entities runs into its deadline with one short statement after the other, so none of its reads has to fail here.
func (c *conn) noteGivenUp() {
	store := c.identities.Load()
	if store != nil {
		store.NoteMissedChange()
	}
}

// mayBeStandby reports whether the statement may come from a standby that serves reads. Vault's serve none, and none has a
// transaction that writes.
func (c *conn) mayBeStandby() bool {
	if c.term.isWanted() || c.tx != nil && c.txWrote {
		return false
	}
	c.s.mu.Lock()
	defer c.s.mu.Unlock()
	return c.host.product == hostsql.OpenBao && c.host.purpose != migrating
}

// forwardConflict adds the words on which OpenBao hands a request to the active server, if a standby's read has conflicted.
func (c *conn) forwardConflict(err error) error {
	if c.term.isWanted() {
		return err
	}
	return hosting.ForwardConflict(err)
}

// readAsStandby repeats a read until it is answered, or the other agent has been silent for too long.
func (c *conn) readAsStandby(ctx context.Context, read extension.StandbyRead) (*extension.StandbyReply, error) {
	backoff := pause.Backoff{Min: minAskPause, Max: maxAskPause}
	for {
		began := time.Now()
		reply, err := c.tryAsStandby(ctx, read)
		_, unanswered := errors.AsType[unansweredError](err)
		if ctx.Err() != nil {
			return reply, err
		}
		if !unanswered {
			c.host.standby.noteAnswer()
			return reply, err
		}
		silence := c.host.standby.noteSilence(began, err)
		if silence > askPatience || errors.Is(err, extension.ErrAnswersNoStandbys) || backoff.Wait(ctx) != nil {
			// A server that was active before the agent's restart survives only errors that end like errDeposed.
			return nil, fmt.Errorf("%w; %s: %w", err, hosting.PleaseForward, context.Canceled)
		}
	}
}

// tryAsStandby makes one attempt under the holder that the agent knows of.
func (c *conn) tryAsStandby(ctx context.Context, read extension.StandbyRead) (reply *extension.StandbyReply, _ error) {
	holder, err := c.host.findHolder(ctx)
	if err != nil {
		return nil, err
	}
	if earlier := c.standbyTx.under; earlier != nil && !earlier.isLike(holder) {
		return nil, errTornSnapshot
	}
	if holder.agent != "" && c.s.cfg.Relay != nil && holds(askHolder) {
		reply, err = c.ask(ctx, holder, read)
	} else {
		reply, err = c.readRing(ctx, holder, read)
	}
	if err == nil && c.tx != nil {
		c.standbyTx.under = holder
	}
	return reply, err
}

// readRing reads from the ring, and then makes sure that the lock has not changed since the holder was found.
func (c *conn) readRing(ctx context.Context, holder *holder, read extension.StandbyRead) (*extension.StandbyReply, error) {
	reply, err := c.host.readStore(ctx, c.tx, read)
	if err != nil || !holds(recheckLock) {
		return reply, err
	}
	lock, err := c.host.keys.Get(ctx, hostkeys.ActiveLock, backend.GetOptions{})
	if err != nil || indexOf(lock) == holder.index {
		return reply, err
	}
	holder.forget()
	if c.tx != nil { // It would answer a second attempt from its memory.
		return nil, errTornSnapshot
	}
	return nil, unansweredError{errHolderChanged}
}

// ask reads through the holder's agent. A long listing takes several messages.
func (c *conn) ask(ctx context.Context, holder *holder, read extension.StandbyRead) (*extension.StandbyReply, error) {
	read.Session = holder.session
	if c.tx != nil {
		if c.standbyTx.id == 0 {
			c.standbyTx.id = rand.Uint64() | 1
		}
		read.Tx, read.Begins = c.standbyTx.id, c.standbyTx.under == nil
	}
	var names []string
	for {
		reply, err := c.host.askOnce(ctx, holder, read)
		if err != nil {
			return nil, err
		}
		names = append(names, reply.Names...)
		if !reply.More {
			reply.Names = names
			return reply, nil
		}
		read.After, read.Begins = names[len(names)-1], false
		if read.Limit > 0 {
			read.Limit -= len(reply.Names)
		}
	}
}

// askOnce sends one message, which also tells the other agent of the transactions that have ended.
func (h *host) askOnce(caller context.Context, holder *holder, read extension.StandbyRead) (*extension.StandbyReply, error) {
	ctx, cancel := context.WithTimeout(caller, askTimeout)
	defer cancel()
	defer context.AfterFunc(holder.replaced, cancel)()
	read.Ended = h.standby.takeEnded()
	reply, err := h.s.cfg.Relay.AskAgent(ctx, holder.agent, &read)
	switch {
	case caller.Err() != nil:
		return nil, caller.Err()
	case err != nil:
	case reply.Message == "":
		return reply, nil
	case reply.Code == backend.LockLost:
		err = errors.New(reply.Message)
	default:
		return nil, &backend.Error{Code: reply.Code, Message: reply.Message}
	}
	holder.forget()
	return nil, unansweredError{fmt.Errorf("cannot read through %q, the agent of the active server: %w", holder.agent, err)}
}
