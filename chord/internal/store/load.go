package store

import (
	"bytes"
	"errors"
	"fmt"
	"sync"

	"github.com/cockroachdb/pebble/v2"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
)

// keyBuffers saves one allocation per Load.
var keyBuffers = sync.Pool{New: func() any { return new([]byte) }}

// Load returns the newest durable cell of a key, or false if there is none. It may also return a newer cell
// that is written but not yet synced; see the package comment. The caller owns the returned data. A read
// that depends on a damaged block returns register.ErrUnreadable, with a cell that has only the ballot of the
// lost one, if that is known. Any other read error, or an undecodable cell, fails the store.
func (s *Store) Load(key string) (register.Cell, bool, error) { return s.loadPart(key, false) }

// LoadBallot is Load for a caller that needs only the ballot. It does not copy a large value.
func (s *Store) LoadBallot(key string) (register.Ballot, error) {
	cell, _, err := s.loadPart(key, true)
	return cell.Accepted, err
}

func (s *Store) loadPart(key string, ballotOnly bool) (register.Cell, bool, error) {
	cell, ok, err := s.loadCell(key, ballotOnly)
	if err != nil {
		return register.Cell{Accepted: cell.Accepted}, false, fmt.Errorf("store: load: %w", err)
	}
	return cell, ok, nil
}

func (s *Store) loadCell(key string, ballotOnly bool) (cell register.Cell, ok bool, err error) {
	if err := s.acquire(); err != nil {
		return cell, false, err
	}
	defer s.release()
	if cell, exists, known, err := s.cachedCell(key); known {
		return cell, exists, err
	}
	writes := s.cache.version(key)
	buf := keyBuffers.Get().(*[]byte)
	defer keyBuffers.Put(buf)
	*buf = appendCellKey((*buf)[:0], key)
	var b []byte
	ok, err = s.lookup(*buf, func(v []byte) error {
		if ballotOnly && len(v) > maxCachedCell {
			front, err := register.DecodeFront(v)
			cell.Accepted = front.Accepted
			return err
		}
		b = bytes.Clone(v)
		cell, err = register.DecodeCell(b)
		return err
	})
	switch {
	case errors.Is(err, register.ErrUnreadable):
		return register.Cell{Accepted: s.heads.lostBallot(key)}, false, err
	case err != nil:
		return register.Cell{}, false, err
	}
	if b != nil || !ok {
		s.cache.fill(key, b, writes)
	}
	return cell, ok, nil
}

// lookup calls read with a row's value, which is valid only until read returns. Errors are handled by
// readError. The caller must hold dbMu.
func (s *Store) lookup(key []byte, read func(value []byte) error) (bool, error) {
	// Use an iterator because Pebble's Get skips the Bloom filters of the last level. That level holds most
	// of the data, so its filters matter most when the key is new.
	found, err := s.seek(&pebble.IterOptions{UseL6Filters: true}, (*pebble.Iterator).SeekPrefixGE, key, read)
	if err != nil && pebble.IsCorruptionError(err) {
		found, err = s.lookupPastDamage(key, read)
	}
	if err != nil {
		err = s.cellError("read", string(key[1:]), err)
	}
	return found && err == nil, s.readError(err) // a frozen disk may have discarded the row
}

// cellError returns the error for an operation on a key's row. Only the log names the key, because the store's errors
// end up in status, which callers see who may read no key. The repair logs damaged blocks.
func (s *Store) cellError(op, key string, err error) error {
	if !pebble.IsCorruptionError(err) && !errors.Is(err, register.ErrUnreadable) {
		s.log.Error("could not "+op+" a key", "key", key, "error", err)
	}
	return fmt.Errorf("%s a key: %w", op, err)
}

func (s *Store) seek(opts *pebble.IterOptions, seek func(*pebble.Iterator, []byte) bool, key []byte, read func(value []byte) error) (found bool, err error) {
	it, err := s.newIter(nil, opts)
	if err != nil {
		return false, err
	}
	if found = seek(it, key); found {
		var v []byte
		if v, err = it.ValueAndErr(); err == nil {
			err = read(v)
		}
	}
	return found, errors.Join(err, it.Close())
}

// lookupPastDamage reads a row whose value may not depend on the damaged block. Get stops at the newest
// version, so it finds a row that was written after the damaged table. SeekGE needs no Bloom filter.
func (s *Store) lookupPastDamage(key []byte, read func(value []byte) error) (bool, error) {
	s.swapping.RLock()
	v, closer, err := s.db.Get(key)
	s.swapping.RUnlock()
	switch {
	case err == nil:
		return true, errors.Join(read(v), closer.Close())
	case errors.Is(err, pebble.ErrNotFound):
		return false, nil
	}
	return s.seek(&pebble.IterOptions{UpperBound: append(bytes.Clone(key), 0)}, (*pebble.Iterator).SeekGE, key, read)
}
