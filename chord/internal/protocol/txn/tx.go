package txn

import (
	"bytes"
	"slices"
	"time"

	"github.com/google/btree"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
)

// Tx is a strictly serializable transaction. It reads its own writes, which are invisible to others until
// it commits, and all of its reads still hold at the commit point. Before the commit, reads that were made
// at different times may be inconsistent with each other. A Tx is not safe for concurrent use.
type Tx struct {
	c        *Coordinator
	id       ID
	began    time.Duration
	readOnly bool
	ended    bool
	// conflictErr is set once a read has found a conflict. The transaction then cannot commit.
	conflictErr error
	// oneShot makes reads wait briefly for a pending transaction to finish.
	oneShot bool
	// guards makes the commit place guard intents on the keys that were only read. The oldest of many
	// contending transactions then wins, no matter how many others write the keys that it reads.
	// A key that a session holds gets a guard only if it is in contested, the keys on which earlier attempts
	// lost. Otherwise the writers that check one lock would conflict with each other there.
	guards    bool
	contested []string
	// paused is set in a one-shot transaction that only reads. It places no guards, and instead keeps the
	// writers of a contested range paused until it has validated its reads.
	paused *pauses
	// intentsOnly keeps the commit from trying a vote.
	intentsOnly bool
	// peeker, if set, answers the reads. They then count only if a vote confirms them.
	peeker *peeker

	// reads holds the values that were read, without lineage and intents, and dataDropped marks those that
	// are kept without data. ranges holds the listings, and wholePrefixes indexes those that cover an
	// entire prefix.
	reads         map[string]register.Value
	dataDropped   map[string]bool
	ranges        []rangeRead
	wholePrefixes map[rangeName]int
	// remaining holds a key of each folder that reviseFolders has listed.
	remaining map[string]KeyValue
	// readCount counts the reads and listings, each of which was made at a different instant.
	readCount int
	// untracked is set once the transaction has read more than it can track. It then cannot commit.
	untracked bool
	// sessions lists the sessions that must be live at the commit, in addition to the holders of the keys
	// that were read. delays lists the sessions whose lock delays must still be running.
	sessions, delays []string
	// readSessions is set if a transaction of several operations has read sessions.
	readSessions bool
	// writes holds the buffered writes in the form that Place takes, and written holds their keys in order.
	writes  map[string]register.Change
	written *btree.BTreeG[string] // nil until the first write
	// fences is sorted by lock; see Fence.
	fences []register.Fence
	// newest is the newest stamp in the last listing.
	newest uint64
	// bytes is the size of the written values, and size also includes their keys; see checkWriteLimits.
	// readBytes and readKeys count the reads.
	bytes, size, readBytes, readKeys int
}

// WrittenBytes returns the size of the values that the transaction has written so far.
func (tx *Tx) WrittenBytes() int { return tx.bytes }

// Begin starts an interactive transaction.
func (c *Coordinator) Begin(r Registers, readOnly bool) (*Tx, error) {
	tx := c.begin(r, ID{})
	tx.readOnly = readOnly
	if !readOnly && voterOf(r) == nil { // a vote needs no ID
		if err := tx.assignID(r); err != nil {
			return nil, err
		}
	}
	return tx, nil
}

// assignID gives the transaction its ID, and so its age, unless it has one.
func (tx *Tx) assignID(r Registers) error {
	if !tx.id.Start.IsZero() {
		return nil
	}
	start, err := r.NewID()
	if err != nil {
		return unavailable("", err)
	}
	tx.id.Start = start
	return nil
}

func (c *Coordinator) begin(r Registers, id ID) *Tx {
	return &Tx{c: c, id: id, began: r.Now(), reads: map[string]register.Value{}, dataDropped: map[string]bool{}, wholePrefixes: map[rangeName]int{}, writes: map[string]register.Change{}}
}

// checkUsable returns an error if the transaction has ended, can no longer commit, or is too old. In the
// last two cases, none of its writes has taken effect or ever will.
func (tx *Tx) checkUsable(r Registers) error {
	switch {
	case tx.ended:
		return &Error{Kind: Over, Message: "the transaction has already been committed or rolled back; begin another"}
	case tx.conflictErr != nil:
		return tx.conflictErr
	case r.Now()-tx.began > tx.c.cfg.Life:
		tx.conflictErr = conflict("", "the transaction is older than "+tx.c.cfg.Life.String()+"; begin another")
	}
	return tx.conflictErr
}

// noteConflict records err if it is a conflict, and returns it.
func (tx *Tx) noteConflict(err error) error {
	if KindOf(err) == Conflict {
		tx.conflictErr = err
	}
	return err
}

// Get returns the value that the transaction sees at a key. A value that the transaction wrote has no
// timestamps and no holder, which are assigned at the commit.
func (tx *Tx) Get(r Registers, key string) (register.Value, error) {
	if err := tx.checkUsable(r); err != nil {
		return register.Value{}, err
	}
	if w, wrote := tx.writes[key]; wrote {
		return w.Preview(&register.Value{}), nil
	}
	return tx.read(r, key)
}

// read reads a key and records it for validation at the commit.
func (tx *Tx) read(r Registers, key string) (register.Value, error) {
	before, again := tx.reads[key]
	if again && !tx.dataDropped[key] {
		return before, nil
	}
	v, err := tx.fetch(r, key)
	if err == nil && again && !versionOf(&before).unchanged(&v) {
		err = conflict(key, "the key changed since the transaction read it; try again")
	}
	if err != nil {
		return register.Value{}, tx.noteConflict(err)
	}
	if again {
		return v, nil
	}
	return v, tx.recordRead(key, v)
}

// fetch returns the value that hosts see at a key.
func (tx *Tx) fetch(r Registers, key string) (register.Value, error) {
	if tx.peeker != nil {
		return tx.peeker.read(key)
	}
	return tx.c.read(r, key, tx.oneShot)
}

// recordRead records a read. An interactive transaction keeps the data of only its first reads, because it
// can read the others again.
func (tx *Tx) recordRead(key string, v register.Value) error {
	tx.readCount++
	if err := tx.countReads(1, len(v.Data)); err != nil || tx.untracked {
		return err
	}
	if !tx.oneShot && tx.readBytes > maxCachedBytes {
		v.Data, tx.dataDropped[key] = nil, true
	}
	tx.reads[key] = v
	return nil
}

// countReads adds to the read counters and enforces their limits. A read-only transaction that exceeds
// MaxReads stops tracking its reads instead of failing, because hosts that scan the whole store do not
// commit.
func (tx *Tx) countReads(keys, size int) error {
	switch {
	case tx.untracked:
		return nil
	case tx.readKeys+keys > MaxReads && tx.readOnly:
		tx.untracked, tx.reads, tx.dataDropped, tx.ranges, tx.wholePrefixes = true, nil, nil, nil, nil
		return nil
	case tx.readKeys+keys > MaxReads:
		return tooLarge("", "a read-write transaction may read at most %d keys; list smaller ranges, use a read-only transaction, or read outside a transaction", MaxReads)
	case tx.oneShot && tx.readBytes+size > MaxReadBytes:
		return tooLarge("", "a transaction may read at most %d bytes of values; list without values, or outside a transaction", MaxReadBytes)
	}
	tx.readKeys += keys
	tx.readBytes += size
	return nil
}

// Put stores a value when the transaction commits. The key keeps its holder.
func (tx *Tx) Put(r Registers, key string, data []byte, flags uint64, expires time.Duration) error {
	return tx.write(r, key, register.Change{Data: bytes.Clone(data), Flags: flags, Expires: expires})
}

// Delete deletes a key when the transaction commits.
func (tx *Tx) Delete(r Registers, key string) error {
	return tx.write(r, key, register.Change{Remove: true})
}

func (tx *Tx) write(r Registers, key string, w register.Change) error {
	if err := tx.checkUsable(r); err != nil {
		return err
	}
	if tx.readOnly {
		return &Error{Kind: ReadOnly, Key: key, Message: "the transaction is read-only"}
	}
	old, again := tx.writes[key]
	bytes, size, err := tx.checkWriteLimits(r, key, &w, &old, again)
	if err != nil {
		return err
	}
	if again && !w.Remove {
		w.Fresh = old.Remove || old.Fresh
		w.MayKeepIndex = w.MayKeepIndex && old.MayKeepIndex && old.Flags == w.Flags && slices.Equal(old.Data, w.Data)
		if !w.Take && old.Take { // a plain write keeps the holder, even one that this transaction set
			w.Take, w.Holding = true, old.Holding
		}
	}
	if !again {
		tx.noteWritten(key)
	}
	tx.bytes, tx.size = bytes, size
	tx.writes[key] = w
	return nil
}

// Rollback ends a transaction and discards its writes. It fails only if the transaction has already ended.
func (tx *Tx) Rollback() error {
	if tx.ended {
		return &Error{Kind: Over, Message: "the transaction has already been committed or rolled back"}
	}
	tx.ended = true
	return nil
}
