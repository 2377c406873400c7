package server

import (
	"context"
	"strconv"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/acl"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/wire"
	"github.com/chord-plugin/chord-plugin/internal/base/connlimit"
)

const (
	// maxOperator is how many requests run at once in statusLane, and how many in the other lanes of operators.
	// They have their own slots so that an operator can inspect a node whose data slots are full.
	maxOperator = 64
	// maxWaiting is how many blocking queries, watches and exports wait at once. They have their own slots
	// so that they do not keep others from reading and writing.
	maxWaiting = 16384
	// maxBlind is how many requests run at once whose callers may see nothing of what they list. They have
	// their own slots so that they take none from authorized callers.
	maxBlind = 256
	// maxRenewals and maxChanges are how many renewals, and how many reads of the change feed that do not wait,
	// run at once. They have their own slots so that hosts keep their locks and mirrors under any load.
	maxRenewals, maxChanges = 1024, 1024
	// maxOwner is how many more requests the owner of the data directory may run when their pool is full.
	maxOwner = 4
)

// A lane determines which slots the requests of a route take, and how long they may run.
type lane uint8

const (
	// dataLane is for keys, sessions, services and tokens.
	dataLane lane = 1 + iota
	// renewalLane is for the requests that keep a session or a check alive.
	renewalLane
	// txReadLane is dataLane for the reads of an interactive transaction, whose method is POST.
	txReadLane
	// queryLane is dataLane for reads that block when they have ?index.
	queryLane
	// keyQueryLane is queryLane for keys, which block only if the backend can watch.
	keyQueryLane
	// watchLane is for reads that always block.
	watchLane
	// changesLane is for the change feed, which blocks when a request has a cursor and a wait.
	changesLane
	// operatorLane is for the node and the ring.
	operatorLane
	// statusLane is for monitoring. A node also serves these routes before it has joined a ring.
	statusLane
	// leaveLane is operatorLane for leaving, which takes as long as there is data to hand over.
	leaveLane
	// streamLane is for snapshots, which have no deadline as long as bytes flow.
	streamLane
	// pageLane is for the web UI, which only asks the gate for a decision.
	pageLane
)

// reachesKeys reports whether a lane has routes that read or write keys.
func (l lane) reachesKeys() bool {
	return l == dataLane || l == txReadLane || l == keyQueryLane || l == watchLane || l == changesLane || l == streamLane
}

// Kinds lists the results of caller.kind; httpapi.Kinds explains them.
var Kinds = []string{"read", "write", "wait", "other"}

// blocks reports whether the request may wait for a change.
func (c *caller) blocks() bool {
	switch lane := c.endpoint.lane; {
	case lane == watchLane:
		return c.h.watcher != nil
	case lane == changesLane:
		return changesWait(c.query) > 0
	case lane == queryLane, lane == keyQueryLane && c.h.watcher != nil:
		index, err := strconv.ParseUint(c.query.Get("index"), 10, 64)
		return err == nil && index > 0 // as wire.ParseQuery reads it
	}
	return false
}

// kind returns the entry of Kinds under which the request is counted.
func (c *caller) kind(method string) string {
	switch {
	case c.endpoint == nil || c.endpoint.lane >= operatorLane:
		return "other"
	case c.blocks():
		return "wait"
	case wire.IsRead(method):
		return "read"
	}
	return "write"
}

// slots returns the pool from which an admitted request takes a slot, and its claim to a connection.
func (c *caller) slots() (chan struct{}, connlimit.Priority) {
	switch lane := c.endpoint.lane; {
	case c.blind:
		return c.h.blind, connlimit.Low
	case c.blocks(), c.exports():
		return c.h.waiting, connlimit.Low
	case lane == streamLane:
		return c.h.snapshots, connlimit.High
	case lane == renewalLane:
		return c.h.renewals, connlimit.Renewal
	case lane == changesLane:
		return c.h.feed, connlimit.Normal
	case lane == statusLane:
		return c.h.monitoring, connlimit.High
	case lane >= operatorLane:
		return c.h.operator, connlimit.High
	}
	return c.h.data, connlimit.Normal
}

// exports reports whether the request is for a snapshot of a prefix, which any reader of that prefix may take.
func (c *caller) exports() bool { return c.endpoint.lane == streamLane && c.endpoint.param == "prefix" }

// takeSlot takes a slot and admits the request's connection. It returns the slot's pool.
func (c *caller) takeSlot(ctx context.Context) (chan struct{}, error) {
	slots, priority := c.slots()
	switch {
	case tryTake(slots):
	case c.secret == acl.OwnerSecret && priority > connlimit.Low && tryTake(c.h.owner):
		slots = c.h.owner
	case slots == c.h.snapshots:
		return nil, backend.Errorf(backend.NotReady, "", "too many requests: this agent is already taking or restoring %d snapshots; try again", cap(slots))
	default:
		return nil, backend.Errorf(backend.NotReady, "", "too many requests: this node is at its limit of %d; try again", cap(slots))
	}
	if err := connlimit.Admit(ctx, priority); err != nil {
		<-slots
		return nil, backend.Errorf(backend.NotReady, "", "too many requests: %w", err)
	}
	return slots, nil
}

func tryTake(slots chan struct{}) bool {
	select {
	case slots <- struct{}{}:
		return true
	default:
		return false
	}
}

// defaultTimeout returns the timeout of a request that does not specify one.
func (c *caller) defaultTimeout() time.Duration {
	switch lane := c.endpoint.lane; {
	case lane == leaveLane: // Consul's clients do not say how long they wait.
		return c.h.cfg.MaxTimeout
	case lane == changesLane:
		return changesWait(c.query) + c.h.cfg.RequestTimeout
	case lane != watchLane && c.blocks():
		wait := waitOf(c.query)
		return wait + wait/waitSpread + c.h.cfg.RequestTimeout
	}
	return c.h.cfg.RequestTimeout
}

// maxTimeout returns the longest timeout that a request may ask for. The change feed's wait is added,
// because that call must not time out before its wait has passed.
func (c *caller) maxTimeout() time.Duration {
	if c.endpoint.lane == changesLane {
		return changesWait(c.query) + c.h.cfg.MaxTimeout
	}
	return c.h.cfg.MaxTimeout
}
