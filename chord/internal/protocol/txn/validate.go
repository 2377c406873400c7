package txn

import (
	"maps"
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
)

// validate checks that everything that the transaction read but does not write is unchanged, and that no
// other transaction is about to change it. Validation starts after the nudge count was taken, and all reads
// were made before that, so all of them held at that instant.
func (k *commit) validate(r Registers) error {
	var keys []string
	for key := range k.tx.reads {
		if _, ok := k.tx.writes[key]; !ok {
			keys = append(keys, key)
		}
	}
	for key := range k.tx.writes {
		// The index does not cover a tombstone's record of its last holder, so the conditional Place cannot
		// check it.
		if v, ok := k.tx.reads[key]; ok && !v.Live && k.tx.writes[key].Holding.Session != "" && holds(ruleLockTombstone) {
			keys = append(keys, key)
		}
	}
	slices.Sort(keys)
	if !holds(ruleValidate) {
		keys = nil
	}
	err := k.tx.recheck(r, keys, func(key string) error {
		k.ensureHeartbeat(r)
		return k.validateKey(r, key, k.readVersion(key))
	}, func(piece *rangeRead) error {
		k.ensureHeartbeat(r)
		return k.validateRange(r, piece)
	})
	if err != nil {
		return err
	}
	return k.failed()
}

// recheck calls key for each of keys and piece for each piece of the listed ranges, and checks the sessions
// that the transaction depends on. Each check shows by itself that its subject held when recheck began, so
// all of them run concurrently.
func (tx *Tx) recheck(r Registers, keys []string, key func(key string) error, piece func(piece *rangeRead) error) error {
	var pieces []rangeRead
	for i := range tx.ranges {
		if holds(ruleListCheck) {
			pieces = append(pieces, tx.ranges[i].pieces()...)
		}
	}
	var live, delays []string
	if holds(ruleSessionAtCommit) {
		live, delays = tx.liveSessions(), tx.delays
	}
	liveChecks, checkLive := len(live), func(i int) error { return tx.c.checkLive(r, live[i]) }
	if len(tx.ranges) > 0 && len(live) >= minScannedSessions {
		liveChecks, checkLive = 1, func(int) error { return tx.c.checkHoldersLive(r, live) }
	}
	return r.Each(len(keys)+len(pieces)+liveChecks+len(delays), func(i int) error {
		if i < len(keys) {
			return key(keys[i])
		}
		if i -= len(keys); i < len(pieces) {
			return piece(&pieces[i])
		}
		if i -= len(pieces); i < liveChecks {
			return checkLive(i)
		}
		return tx.c.checkLockDelay(r, delays[i-liveChecks])
	})
}

func (k *commit) validateKey(r Registers, key string, was version) error {
	for range maxRereads {
		cell, err := r.Read(key)
		if err != nil {
			return unavailable(key, err)
		}
		if !k.mayMatch(&cell, was) {
			return conflict(key, "the key changed since the transaction read it; try again")
		}
		if again, err := k.resolveForeignIntent(r, key, cell.Intent); err != nil || !again {
			return err
		}
	}
	return conflict(key, "transactions changed the key too often while it was read; try again")
}

// mayMatch reports whether the value that hosts see matches the version that was read, either now or once
// another transaction's intent is applied. The caller must then resolve that intent.
func (k *commit) mayMatch(v *register.Value, read version) bool {
	if read.unchanged(v) || v.Intent == nil || v.Intent.Txn == k.id {
		return read.unchanged(v)
	}
	applied := v.Applied()
	return read.unchanged(&applied)
}

func (k *commit) readVersion(key string) version {
	v := k.tx.reads[key]
	return versionOf(&v)
}

// resolveForeignIntent resolves another transaction's intent on a key that was read. The younger of the two
// transactions aborts. It reports whether there was such an intent, in which case the key must be read
// again. A guard changes nothing, so it does not conflict with a read.
func (k *commit) resolveForeignIntent(r Registers, key string, in *register.Intent) (again bool, err error) {
	if in == nil || in.Txn == k.id || in.Guard || !holds(ruleOthersIntents) {
		return false, nil
	}
	over, settled, err := k.c.resolveConflict(r, in.Txn, k.id, true)
	if err != nil {
		return false, unavailable(key, err)
	}
	if !settled {
		return false, blocked(key, in.Txn)
	}
	if err := resolve(r, key, over); err != nil {
		return false, unavailable(key, err)
	}
	return true, nil
}

func (k *commit) validateRange(r Registers, read *rangeRead) error {
	for range maxRereads {
		pic, err := read.scanAgain(r, k.id, func(key string, was version) error { return k.validateKey(r, key, was) })
		if err != nil {
			return err
		}
		if err := read.compare(pic.Keys, k.mayMatch); err != nil {
			return err
		}
		again := false
		for i := range pic.Keys {
			settled, err := k.resolveForeignIntent(r, pic.Keys[i].Key, pic.Keys[i].Intent)
			if err != nil {
				return err
			}
			again = again || settled
		}
		if !again {
			return nil
		}
	}
	return conflict(read.q.Prefix, "transactions changed the keys under this prefix too often while they were read; try again")
}

// validateReadOnly validates a transaction that wrote nothing. It never blocks another transaction: it
// nudges a pending one, whose old values then remain valid.
func (tx *Tx) validateReadOnly(r Registers) error {
	if tx.untracked {
		return tooLarge("", "the transaction has read more than %d keys, too many to validate; end it with Rollback, or read fewer keys", MaxReads)
	}
	if tx.readCount <= 1 && !tx.readSessions {
		return nil // a single read is atomic by itself
	}
	began := r.Now()
	keys := slices.Sorted(maps.Keys(tx.reads))
	if !holds(ruleValidate) {
		keys = nil
	}
	err := tx.recheck(r, keys, func(key string) error {
		before := tx.reads[key]
		return tx.validateReadOnlyKey(r, key, versionOf(&before))
	}, func(piece *rangeRead) error { return tx.validateReadOnlyRange(r, piece) })
	if err != nil {
		return err
	}
	return tx.c.checkDuration(r, began)
}

// checkDuration returns a conflict if so much time has passed since began that a key could have been
// created, deleted and collected in the meantime.
func (c *Coordinator) checkDuration(r Registers, began time.Duration) error {
	if r.Now()-began <= c.cfg.Memory || !holds(ruleMemory) {
		return nil
	}
	return conflict("", "validating the transaction's reads took longer than "+c.cfg.Memory.String()+"; read fewer keys")
}

func (tx *Tx) validateReadOnlyKey(r Registers, key string, was version) error {
	cell, err := r.Read(key)
	if err != nil {
		return unavailable(key, err)
	}
	cell, err = tx.c.resolveIntent(r, key, cell, false)
	if err == nil && !was.unchanged(&cell) {
		err = conflict(key, "the key changed since the transaction read it; try again")
	}
	return err
}

func (tx *Tx) validateReadOnlyRange(r Registers, read *rangeRead) error {
	for range maxRereads {
		pic, err := read.scanAgain(r, ID{}, func(key string, was version) error { return tx.validateReadOnlyKey(r, key, was) })
		if err != nil {
			return err
		}
		_, settled, err := tx.c.resolveScanIntents(r, &pic) // recheck covers the holders
		if err != nil {
			return unavailable(read.q.Prefix, err)
		}
		if settled {
			return read.compare(pic.Keys, nil)
		}
	}
	return conflict(read.q.Prefix, "transactions changed the keys under this prefix too often while they were read; try again")
}
