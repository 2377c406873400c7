package txn

import (
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/internal/base/phrase"
)

// Commit makes all of the transaction's writes visible atomically, and returns the resulting value of each
// written key, without data. If it fails, the Kind of the error tells whether the transaction may have
// committed.
func (tx *Tx) Commit(r Registers) (map[string]register.Value, error) {
	err := tx.checkUsable(r)
	tx.ended = true
	if err != nil {
		return nil, err
	}
	keys := slices.Sorted(maps.Keys(tx.writes))
	switch {
	case len(keys) == 0:
		return nil, tx.validateReadOnly(r)
	case len(keys) == 1 && !tx.validates():
		return tx.commitOne(r, keys[0])
	}
	if v := voterOf(r); v != nil && !tx.intentsOnly {
		if after, end, err := tx.commitByVote(r, v); err != nil || end == committed {
			return after, err
		}
	}
	return tx.commitByIntents(r, keys)
}

// commitByIntents commits a transaction that writes the given keys through intents and a status.
func (tx *Tx) commitByIntents(r Registers, keys []string) (map[string]register.Value, error) {
	if err := tx.assignID(r); err != nil {
		return nil, err
	}
	if tx.guards {
		for key, v := range tx.reads {
			if _, ok := tx.writes[key]; !ok && (v.Holder() == "" || slices.Contains(tx.contested, key)) {
				tx.writes[key] = register.Change{Guard: true}
			}
		}
		keys = slices.Sorted(maps.Keys(tx.writes))
	}
	for retries := 0; ; tx.id.Attempt++ {
		k := newCommit(r, tx, keys)
		after, err := k.run(r)
		retry := k.shouldRetry()
		if retry {
			retries++
		}
		if !k.needsValidation && (!retry || retries > maxRetries) {
			return after, err
		}
	}
}

// validates reports whether the transaction depends on anything that its intents do not protect. In a
// transaction that writes several keys, that includes written keys that a session held when they were read.
// The end of the session changes such a key for readers immediately, without a write that an intent could
// block.
func (tx *Tx) validates() bool {
	if len(tx.ranges) > 0 || len(tx.sessions) > 0 {
		return true
	}
	for key, v := range tx.reads {
		if _, ok := tx.writes[key]; !ok || len(tx.writes) > 1 && v.Holder() != "" && holds(ruleHeldRead) {
			return true
		}
	}
	return false
}

// placeChange returns the Place change for a key. If the key was read, the change requires that it is
// unchanged.
func (tx *Tx) placeChange(key string) register.Change {
	w := tx.writes[key]
	w.Kind, w.Txn = register.Place, tx.id
	if v, ok := tx.reads[key]; ok {
		w.If, w.Index, w.Alive = true, v.Index(), v.Holder()
	}
	return w
}

// commitOne commits a transaction that involves a single key as one change to that register.
func (tx *Tx) commitOne(r Registers, key string) (map[string]register.Value, error) {
	w := tx.placeChange(key)
	w.Fences = tx.fences
	res, err := tx.c.changeOne(r, key, w)
	switch {
	case err != nil:
		return nil, err
	case res.Outcome == register.Refused:
		return nil, conflict(key, "the key changed since the transaction read it; try again")
	}
	return map[string]register.Value{key: res.Value}, nil
}

// changeOne applies a buffered write directly, as a Put or a Delete.
func (c *Coordinator) changeOne(r Registers, key string, w register.Change) (register.Result, error) {
	w.Kind, w.Txn, w.Tell = register.Put, ID{}, true
	if w.Remove {
		w = register.Change{Kind: register.Delete, If: w.If, Index: w.Index, Alive: w.Alive, Fences: w.Fences}
	}
	res, err := c.Change(r, key, w)
	switch {
	case errors.Is(err, ErrUnknown):
		return res, &Error{Kind: Unknown, Key: key, Message: "the change may have taken effect; read the key before you retry", Cause: err}
	case err != nil:
		return res, unavailable(key, err)
	case res.Outcome == register.Fenced:
		return res, fenced(key)
	case res.Outcome == register.Oversized:
		return res, tooLarge(key, phrase.ValueTooLarge+": a fenced write must fit together with the old value; delete the old value first")
	}
	if res.Outcome == register.Done && w.Kind == register.Put && !res.Value.Live {
		// The change was resolved from the lineage, so the rest of the key's metadata is not known.
		res.Value = register.Value{Live: true, Flags: w.Flags, Expires: w.Expires, Hidden: true, Shown: res.Index}
	}
	return res, nil
}

// commit is one attempt to commit a transaction through intents.
type commit struct {
	c        *Coordinator
	tx       *Tx
	id       ID // ID of this attempt
	keys     []string
	values   []register.Value // the value of each key after the commit
	writeSet writeSet
	began    time.Duration
	// validates mirrors Status.Validates.
	validates bool

	lastBeat   time.Duration // time of the last heartbeat; see heartbeater
	progressed bool          // a call has succeeded since then

	mu              sync.Mutex
	err             error // why the attempt can no longer commit; stops its other workers
	needsValidation bool  // the attempt must validate, but its status does not say so
	// retry is set if the attempt was abandoned for a reason other than a conflict: one of its own changes
	// was indeterminate, or it took too long. Only this node could have committed it, so it is safe to make
	// another attempt.
	retry bool
}

func newCommit(r Registers, tx *Tx, keys []string) *commit {
	k := &commit{c: tx.c, tx: tx, id: tx.id, keys: keys, validates: tx.validates(), values: make([]register.Value, len(keys)), began: r.Now()}
	k.lastBeat = k.began
	k.writeSet = newWriteSet(k.id, keys, k.c.cfg.Named)
	return k
}

func (k *commit) run(r Registers) (map[string]register.Value, error) {
	r = progressRegisters{r, k}
	if err := k.create(r); err != nil {
		return nil, err
	}
	defer k.startHeartbeat(r)()
	if holds(rulePartsFirst) {
		if err := k.writeSet.write(r); err != nil {
			k.allowRetry(errors.Is(err, ErrUnknown))
			return nil, k.rollback(r, unavailable("", err))
		}
	}
	if err := k.place(r); err != nil {
		return nil, k.rollback(r, err)
	}
	if !holds(ruleApplyAfter) {
		for _, key := range k.keys {
			_ = resolve(r, key, register.Ended{Txn: k.id, Committed: true})
		}
	}
	// Assume no nudges. Any from before the first validation only cause a second one.
	var nudges uint64
	for range maxValidations {
		began := r.Now()
		err := k.validate(r)
		if err == nil {
			err = k.c.checkDuration(r, began)
		}
		if err != nil {
			return nil, k.rollback(r, err)
		}
		st, err := changeStatus(r, k.id, register.Change{Kind: register.Commit, Index: nudges, Fences: k.tx.allFences()})
		if err == nil && st.State == register.Absent && !holds(ruleCreateFirst) {
			st.State = register.Committed
			err = createStatus(r, k.id, register.Status{State: register.Committed, Keys: k.writeSet.statusKeys})
		}
		switch {
		case errors.Is(err, ErrUnknown):
			return k.resolveIndeterminate(r, err)
		case err != nil:
			return nil, k.rollback(r, unavailable("", err))
		case st.State == register.Committed:
			return k.finishCommitted(r), nil
		case st.State != register.Pending:
			return nil, k.rollback(r, k.abortError(&st))
		}
		nudges = st.Nudges
	}
	k.allowRetry(true)
	return nil, k.rollback(r, conflict("", "the transaction could not validate its reads because its keys are read too often; try again"))
}

// create creates the status. It runs before any intent is placed, so an intent without a status always
// belongs to a finished transaction.
func (k *commit) create(r Registers) error {
	if !holds(ruleCreateFirst) {
		return nil
	}
	st := register.Status{State: register.Pending, Validates: k.validates, Keys: k.writeSet.statusKeys}
	err := createStatus(r, k.id, st)
	if errors.Is(err, ErrUnknown) {
		st, err := readStatus(r, k.id)
		if err == nil && st.State == register.Pending {
			return nil
		}
		k.allowRetry(err == nil)
		k.writeSet.later(r, k.writeSet.finish) // the status may exist; if it appears later, a sweep finds it
	}
	if err != nil {
		return unavailable("", err)
	}
	return nil
}

// place stores the intents, all at once. Rivals that do so each take some of the keys, and abort each other
// after most of the work is done. If a key is hot, its intent is therefore placed first and alone, so that
// they conflict before they hold anything. Transactions cannot deadlock, because only a younger one waits
// for an older one.
func (k *commit) place(r Registers) error {
	hot := slices.IndexFunc(k.keys, func(key string) bool { return k.c.isHot(r, key) })
	if hot >= 0 {
		if err := k.placeOne(r, hot); err != nil {
			return err
		}
	}
	err := r.Each(len(k.keys), func(i int) error {
		if i == hot {
			return nil
		}
		k.ensureHeartbeat(r)
		err := k.placeOne(r, i)
		if err != nil {
			k.fail(err)
		}
		return err
	})
	if why := k.failed(); why != nil {
		return why
	}
	return err
}

// allowRetry records that another attempt may succeed, provided that the registers are responsive.
func (k *commit) allowRetry(responsive bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.retry = k.retry || responsive
}

// shouldRetry reports whether another attempt may succeed. It takes the lock because a heartbeat for this
// attempt may still be running.
func (k *commit) shouldRetry() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.retry
}

// fail records why the attempt cannot commit. The first reason wins.
func (k *commit) fail(why error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.err == nil {
		k.err = why
	}
}

func (k *commit) failed() error {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.err
}

func (k *commit) placeOne(r Registers, i int) error {
	key := k.keys[i]
	w := k.tx.placeChange(key)
	// The wait for other transactions counts from the first check of one, and ends with another check. That check aborts
	// a transaction that has been silent throughout.
	var pause, firstCheck time.Duration
	for k.failed() == nil {
		res, err := r.Change(key, w)
		if errors.Is(err, ErrUnknown) {
			// Do not place the intent again if it is not visible. The first Place could still arrive after
			// the second had been applied, and the write would then be applied twice.
			if !holds(rulePlaceOnce) {
				continue
			}
			cell, readErr := r.Read(key)
			if readErr == nil && cell.Intent != nil && cell.Intent.Txn == k.id {
				applied := cell.Applied()
				res, err = register.Result{Outcome: register.Done, Value: applied.Head()}, nil
			} else {
				k.allowRetry(readErr == nil)
			}
		}
		if err != nil {
			return unavailable(key, err)
		}
		switch res.Outcome {
		case register.Done:
			k.values[i] = res.Value
			return nil
		case register.Refused:
			k.c.markHot(r, key)
			return conflict(key, "the key changed since the transaction read it; try again")
		case register.Oversized:
			return tooLarge(key, phrase.ValueTooLarge+": the new value does not fit together with the old one; write it outside a transaction, or delete the old value first")
		}
		if res.Value.Intent == nil {
			if w.Alive, err = k.checkOrRelease(r, key, res.Value.Session); err != nil {
				return err
			}
			continue
		}
		by := res.Value.Intent.Txn
		isLastCheck := firstCheck != 0 && r.Now()-firstCheck >= k.c.timeout()
		// The conflict is urgent if this transaction has read the key, because that read becomes invalid if
		// the other transaction commits.
		over, settled, err := k.c.resolveConflict(r, by, k.id, w.If)
		if !over.Committed { // a committed intent may be from the caller's own previous transaction
			k.c.markHot(r, key)
		}
		switch {
		case err != nil:
			return unavailable(key, err)
		case settled:
			w.Over = over
			continue
		case isLastCheck:
			return blocked(key, by)
		case firstCheck == 0:
			firstCheck = r.Now()
		}
		k.ensureHeartbeat(r)
		pause = k.c.nextPause(pause)
		if err := r.Sleep(pause); err != nil {
			return unavailable(key, err)
		}
	}
	return k.failed()
}

// checkOrRelease wraps Coordinator.checkOrRelease, and makes the transaction depend on a live session that
// holds a written key. The transaction must be ordered before that session's end, so readers of the old
// values must nudge it.
func (k *commit) checkOrRelease(r Registers, key, holder string) (string, error) {
	alive, err := k.c.checkOrRelease(r, key, holder)
	if err != nil || alive == "" {
		return alive, err
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.tx.dependOn(alive)
	if k.needsValidation = !k.validates; k.needsValidation {
		return alive, conflict(key, "a session holds the key; try again")
	}
	return alive, nil
}

// finishCommitted returns the written values once the status is COMMITTED. It applies the intents in the
// background. A reader that finds one in the meantime can determine its value from the status.
func (k *commit) finishCommitted(r Registers) map[string]register.Value {
	k.writeSet.later(r, func(r Registers) (bool, error) {
		if !holds(rulePartsFirst) {
			_ = k.writeSet.write(r)
		}
		return k.writeSet.clear(r, true)
	})
	after := make(map[string]register.Value, len(k.keys))
	for i, key := range k.keys {
		if k.tx.writes[key].Guard {
			continue
		}
		after[key] = k.values[i]
	}
	return after
}

// rollback cleans up after an attempt that did not commit, and returns why.
func (k *commit) rollback(r Registers, why error) error {
	if _, err := k.writeSet.finish(r); err != nil {
		k.writeSet.later(r, k.writeSet.finish)
	}
	return why
}

// resolveIndeterminate determines the outcome of a transaction whose commit point is indeterminate. It
// tries to abort the transaction, after which a delayed commit can no longer succeed.
func (k *commit) resolveIndeterminate(r Registers, cause error) (map[string]register.Value, error) {
	for range maxRetries {
		st, err := abort(r, k.id, ID{})
		switch {
		case err == nil && st.State == register.Committed:
			return k.finishCommitted(r), nil
		case err == nil && st.State == register.Aborted:
			k.allowRetry(true)
			return nil, k.rollback(r, unavailable("", cause))
		}
		if !errors.Is(err, ErrUnknown) {
			break
		}
	}
	k.writeSet.later(r, k.writeSet.finish)
	return nil, mayHaveCommitted(cause)
}
