package fence

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

var (
	// ErrNewer means that a newer fence of the lock is in force or is about to be, or that the fence was
	// dropped while it was being raised.
	ErrNewer = errors.New("a newer fence of the lock is in force")
	// errRetry means that another node made an attempt, or that the ring changed.
	errRetry = errors.New("another attempt was made")
)

// Ring is the environment that the procedure runs on. Calls block, and fail when the caller's deadline
// expires.
type Ring interface {
	// Read is a linearizable read of a key.
	Read(key string) (register.Value, error)
	// Change changes a key. After an error, the change may still have taken effect.
	Change(key string, c register.Change) (register.Result, error)
	// Placement returns the placement of the newest configuration that this node has entered.
	Placement() *ring.Placement
	// Install adds an entry to a member's fence table. It returns once every shard of the member has the
	// entry, everything that the shards accepted earlier is durable, and the entry itself is durable. It
	// returns the epoch that the member was in throughout, and the member's resulting entry.
	Install(member ring.Node, e register.FenceEntry) (epoch uint64, known register.FenceEntry, err error)
	// Sum returns a member's checksums for one or more consecutive buckets, starting at from. A Summer
	// computes them over all of the member's durable cells that are Fenced. by lists all members that are
	// asked. The errors of Sum and the listings match register.ErrUnreadable if the member's store has failed them.
	Sum(member ring.Node, by []ring.Node, from int) (epoch uint64, some []Sum, err error)
	// ListParts returns a page of a member's durable cells that concern the lock (Value.Concerns), starting after the
	// given key. It lists the given buckets one after another, each in key order.
	ListParts(member ring.Node, lock string, parts []int, after string) (Page, error)
	// Settle calls register.Shard.Settle at this node. It returns nil for Done.
	Settle(key string, e register.FenceEntry) error
	// Each calls do for 0 to n-1 with bounded concurrency, waits for the calls, and returns the first
	// error.
	Each(n int, do func(i int) error) error
	// Sleep waits for about d, with jitter.
	Sleep(d time.Duration) error
}

// Fanout is an optional interface of a Ring. Without it, requests to all members go through Each, whose
// bounded concurrency makes the timeouts of unreachable members add up when a whole zone is down.
type Fanout interface {
	// All calls do for 0 to n-1, all at once, and waits for the calls.
	All(n int, do func(i int))
}

// askAll calls ask for each of n members, as concurrently as r allows.
func askAll(r Ring, n int, ask func(i int)) {
	if f, ok := r.(Fanout); ok {
		f.All(n, ask)
		return
	}
	_ = r.Each(n, func(i int) error { // ask has no error to return
		ask(i)
		return nil
	})
}

// Page is one page of a member's listing.
type Page struct {
	// Epoch is the member's epoch.
	Epoch uint64
	Cells []Held
	// More means that the listing continues after Next.
	More bool
	Next string
}

// Held identifies the cell that a member has accepted for a key.
type Held struct {
	Key      string
	Accepted register.Ballot
}

const (
	// retryInterval is the delay between tries.
	retryInterval = 20 * time.Millisecond
	// takeoverPolls is how many more times a node must find the same attempt unsealed before it takes over. Each poll
	// takes two reads besides its interval, so the wait grows with this node's distance from a quorum.
	takeoverPolls = 10
	// The interval between polls grows by pollBackoff whenever a takeover is preempted. The second wait thus outlasts an
	// attempt that has to wait for a member to time out.
	minPollInterval = 50 * time.Millisecond
	maxPollInterval = time.Second
	pollBackoff     = 10
	// maxSettle is the maximum number of keys that are settled at a time.
	maxSettle = 4096
	// maxBehind is the number of keys in which a member may differ from the others before an attempt does without
	// it. The attempt checks this before it settles maxSettle keys.
	maxBehind = maxSettle / 2
)

// Raise puts the fence of a lock into force with the given token. Once it has returned nil, no write with
// an older token becomes visible unless it was visible already. Raise retries until the caller's deadline.
// The caller must have verified that the token belongs to the current holder.
func Raise(r Ring, lock string, token uint64) error {
	return raisePatiently(r, lock, register.Attempt{Token: token})
}

// Vacate is Raise for a token that no holder has had. It ends the writes that rely on the lock's fence.
func Vacate(r Ring, lock string, token uint64) error {
	return raisePatiently(r, lock, register.Attempt{Token: token, Number: register.VacantAttempt})
}

// IsVacant reports whether a lock has no fence, or one on which no write can rely.
func IsVacant(r Reader, lock string) (bool, error) {
	e, _, err := read(r, register.FenceKey(lock))
	return e.Empty() || e.Try == e.Sealed && e.Sealed.Number&register.VacantAttempt != 0, err
}

func raisePatiently(r Ring, lock string, first register.Attempt) error {
	for {
		err := raise(r, lock, first)
		if err == nil || errors.Is(err, ErrNewer) {
			return err
		}
		if sleepErr := r.Sleep(retryInterval); sleepErr != nil {
			return fmt.Errorf("fence of lock %q: %w", lock, errors.Join(err, sleepErr))
		}
	}
}

// Complete waits until another node's attempt is sealed, and takes the attempt over if it seems abandoned. It then
// notifies all reachable members.
//
// A slow attempt looks like an abandoned one. Its node would answer each takeover with a new attempt, and none would
// finish. Complete therefore waits longer once its own attempt has been preempted.
func Complete(r Ring, lock string) error {
	var seen register.Attempt
	interval, tookOver := minPollInterval, false
	for polls := 0; ; polls++ {
		e, _, err := load(r, lock)
		switch {
		case err != nil:
		case e.Try.Compare(e.Sealed) <= 0:
			broadcast(r, e)
			return nil
		case e.Try != seen:
			if e.Try.Token != seen.Token {
				interval = minPollInterval
			} else if tookOver && e.Try.Number > seen.Number+1 { // the takeover itself accounts for one
				interval = min(pollBackoff*interval, maxPollInterval)
			}
			seen, polls, tookOver = e.Try, 0, false
		case polls >= takeoverPolls:
			if err := raise(r, lock, e.Try); err == nil || errors.Is(err, ErrNewer) {
				return nil
			}
			polls, tookOver = 0, true
		}
		if sleepErr := r.Sleep(interval); sleepErr != nil {
			return fmt.Errorf("fence of lock %q: %w", lock, errors.Join(err, sleepErr))
		}
	}
}

// raise makes one attempt, and another for each member that turns out to be damaged or far behind. Such a member
// counts as missing. The repair of a damaged one may be waiting for a key that this fence has yet to settle, and
// anti-entropy updates the other kind without making the holder wait.
func raise(r Ring, lock string, want register.Attempt, excluded ...ring.Node) error {
	token := want.Token
	e, index, err := load(r, lock)
	switch {
	case err != nil:
		return err
	case e.InForce() > token, e.Drop.Covers(lock, token):
		return ErrNewer
	case e.Sealed.Token == token:
		broadcast(r, e)
		return nil
	case e.Try.Token != token:
		// A dropped fence leaves its passes in cells, so a later attempt must not reuse its numbers.
		e.Try = register.Attempt{Token: token, Number: e.Drop.Step<<32 | want.Number&register.VacantAttempt}
	}
	e.Try.Number++
	if index, err = store(r, e, index); err != nil {
		return err
	}
	p := r.Placement()
	by, err := install(r, p.Configuration(), e)
	if err != nil {
		return err
	}
	by = slices.DeleteFunc(by, func(m ring.Node) bool { return slices.Contains(excluded, m) })
	if err := checkCovered(p.Configuration(), by); err != nil {
		return fmt.Errorf("%w and can read their data; see chord-plugin status", err)
	}
	by = withoutLagging(r, p.Configuration(), by)
	if holds(ruleSettle) {
		s := settler{r: r, p: p, e: e, by: by}
		var at *memberError
		if err := s.run(); errors.As(err, &at) && at.excludes() {
			return raise(r, lock, want, append(excluded, at.member)...)
		} else if err != nil {
			return err
		}
	}
	if e.Sealed, e.By = e.Try, by; !holds(ruleInstalledFirst) {
		e.By = p.Configuration().Nodes()
	}
	if _, err = store(r, e, index); err != nil {
		return err
	}
	broadcast(r, e)
	return nil
}

// A LaggingRing is a Ring that knows of members that answer but miss writes.
type LaggingRing interface {
	Ring
	// Lags reports whether a member is expected to lack many values, and not to store them if they are settled.
	Lags(member ring.Node) bool
}

// withoutLagging counts the lagging members among by as missing, if the others are enough. Each attempt would otherwise
// settle every key that they lack.
func withoutLagging(r Ring, conf *ring.Configuration, by []ring.Node) []ring.Node {
	lagging, ok := r.(LaggingRing)
	if !ok {
		return by
	}
	if current := slices.DeleteFunc(slices.Clone(by), lagging.Lags); checkCovered(conf, current) == nil {
		return current
	}
	return by
}

// install installs an attempt on members that cover each side, all in the same epoch and at the same
// drop step. It returns the members that installed it.
func install(r Ring, conf *ring.Configuration, e register.FenceEntry) ([]ring.Node, error) {
	members := conf.All()
	ok := make([]bool, len(members))
	knows := make([]register.FenceEntry, len(members))
	askAll(r, len(members), func(i int) { // an unreachable member counts as missing
		epoch, known, err := r.Install(members[i].ID.Node(), e)
		ok[i] = err == nil && epoch == conf.Epoch && known.Try == e.Try && known.Sealed.Compare(e.Try) < 0 && known.Drop == e.Drop
		if err == nil {
			knows[i] = known
		}
	})
	var by []ring.Node
	for i, m := range members {
		if knows[i].InForce() > e.Try.Token {
			return nil, ErrNewer
		}
		if ok[i] {
			by = append(by, m.ID.Node())
		}
	}
	if err := catchUp(r, e.Drop, knows); err != nil {
		return nil, err
	}
	if err := checkCovered(conf, by); err != nil {
		return nil, err
	}
	return by, nil
}

// checkCovered returns an error unless the members in by cover each side.
func checkCovered(conf *ring.Configuration, by []ring.Node) error {
	installed := make(map[ring.Node]bool, len(by))
	for _, m := range by {
		installed[m] = true
	}
	for _, side := range conf.Sides() {
		count := 0
		for _, m := range side.Members {
			if installed[m.ID.Node()] {
				count++
			}
		}
		enough := side.Covers(func(m ring.Member) bool { return installed[m.ID.Node()] })
		if !holds(ruleCovered) {
			enough = enough || count >= ring.Majority(len(side.Members))
		}
		if !enough {
			return fmt.Errorf("only %d of %d members installed the fence", count, len(side.Members))
		}
	}
	return nil
}

// broadcast notifies all members that a fence is sealed or dropped. Safety does not depend on it, because a
// member that missed the notice asks when it needs to know.
func broadcast(r Ring, e register.FenceEntry) {
	members := r.Placement().Configuration().All()
	askAll(r, len(members), func(i int) { _, _, _ = r.Install(members[i].ID.Node(), e) })
}
