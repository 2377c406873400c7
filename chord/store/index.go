package store

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"github.com/chord-plugin/chord-plugin/chord/register"
)

// Two indexes say which cells concern a session, and which do not last for ever. (A
// third one is in fenced.go.)
// Their rows are written with the cell, in the same batch, so that none is ever
// missing. A row stays when its cell changes: one that no longer tells the truth
// is stale, and is removed when it is met. That is left to the committer, which
// looks once more: between two of its batches no cell changes.

// indexVersion is what the rows of the indexes are made by; a store whose rows were
// made by another rule, or by none, makes them anew when it is opened.
const indexVersion = 2

// rebuildBytes is about how much one batch of a rebuild writes.
const rebuildBytes = 4 << 20

// maxStale bounds the stale rows that one page of a scan has removed, as the
// committer looks at each.
const maxStale = 256

var indexKey = []byte{tableIndex}

// appendHeldPrefix begins the rows of a session: its length, and its name.
func appendHeldPrefix(dst []byte, session string) []byte {
	dst = binary.AppendUvarint(append(dst, tableHeld), uint64(len(session)))
	return append(dst, session...)
}

// decodeHeld is the inverse of appendHeldPrefix, with the key behind it.
func decodeHeld(row []byte) (h Held, err error) {
	n, size := binary.Uvarint(row[1:])
	if size <= 0 || n > uint64(len(row)-1-size) {
		return h, fmt.Errorf("%w: a row of %d bytes names no session", errDamaged, len(row))
	}
	rest := row[1+size:]
	return Held{Session: string(rest[:n]), Key: string(rest[n:])}, nil
}

// index adds the rows of a cell to a batch.
func index(b *pebble.Batch, key string, v *register.Value) error {
	now, then := v.Names()
	for _, session := range [...]string{now, then} {
		if session == "" {
			continue
		}
		if err := b.Set(append(appendHeldPrefix(nil, session), key...), nil, nil); err != nil {
			return err
		}
	}
	if v.Expires == 0 {
		return nil
	}
	return b.Set(append([]byte{tableExpiring}, key...), nil, nil)
}

// isStale reports whether the cell of an index's row no longer is what the row says,
// going by what the committer has written. The caller holds usable.
func (s *Store) isStale(row []byte) (stale bool, err error) {
	key, session := row[1:], ""
	if row[0] == tableHeld {
		h, err := decodeHeld(row)
		if err != nil {
			return false, err
		}
		key, session = []byte(h.Key), h.Session
	}
	stale = true
	_, err = s.lookup(append([]byte{tableCell}, key...), func(b []byte) error {
		c, err := register.DecodeCell(b)
		if row[0] == tableHeld {
			now, then := c.Value.Names()
			stale = now != session && then != session
		} else {
			stale = c.Value.Expires == 0
		}
		return err
	})
	return stale, err
}

// prune removes those of the rows that are stale. Only the committer calls it, for
// a batch that has nothing yet: what the batch then writes counts.
func (s *Store) prune(b *pebble.Batch, rows [][]byte) error {
	for _, row := range rows {
		stale, err := s.isStale(row)
		if err == nil && stale {
			err = b.Delete(row, nil)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// pruneLater has stale rows removed. It may be that nothing comes of it.
func (s *Store) pruneLater(rows [][]byte) {
	if len(rows) == 0 {
		return
	}
	r := request{stale: rows, done: func(uint64, error) {}}
	for _, row := range rows {
		r.bytes += len(row)
	}
	q := &s.commits
	q.mu.Lock()
	if !q.closed {
		q.requests = append(q.requests, r)
		q.bytes += r.bytes
	}
	q.mu.Unlock()
	q.wake.Signal()
}

// loadIndex makes the indexes anew unless they are known to be whole: written by
// this rule throughout, up to the boot before this one. A build that knew of none, or
// of other ones, counted its boots all the same. Where that was begun and cut short, it
// goes on.
func (s *Store) loadIndex(ready bool) error {
	if !ready {
		return nil
	}
	b, closer, err := s.db.Get(indexKey)
	var done []byte
	if err == nil {
		var whole bool
		whole, done = decodeIndex(b, s.identity.Boot)
		if err = closer.Close(); err == nil && whole {
			return nil
		}
	}
	if err != nil && !errors.Is(err, pebble.ErrNotFound) {
		return fmt.Errorf("read the indexes: %w", err)
	}
	if err := s.rebuild(done); err != nil {
		return fmt.Errorf("make the indexes: %w", err)
	}
	return nil
}

// encodeIndex says that the indexes are whole as of a boot.
func encodeIndex(boot uint64) []byte {
	return binary.BigEndian.AppendUint64([]byte{rowVersion, indexVersion}, boot)
}

// decodeIndex reports whether the indexes are whole as of a boot, or else what comes
// after the last key up to which they are.
func decodeIndex(b []byte, boot uint64) (whole bool, next []byte) {
	rest, ok := bytes.CutPrefix(b, encodeIndex(boot))
	if !ok {
		return false, nil
	}
	return len(rest) == 0, bytes.Clone(rest)
}

// rebuild writes the rows of all cells, from a key on. In a row of its own it notes how
// far it is.
func (s *Store) rebuild(from []byte) error {
	s.log.Info("the indexes of the data directory are made anew; all that it holds is read for that, once", "from", string(from))
	b := s.db.NewBatch()
	var err error
	if len(from) == 0 { // the rows of this one must be exact
		err = b.DeleteRange([]byte{tableFenced}, []byte{tableFenced + 1}, nil)
	}
	if err == nil {
		err = s.rows(tableCell, from, func(key, value []byte) error {
			c, err := register.DecodeCell(value)
			if err == nil {
				err = errors.Join(index(b, string(key), &c.Value), setFenced(b, string(key), &c))
			}
			if err != nil || b.Len() < rebuildBytes {
				return err
			}
			next := append(append(encodeIndex(s.identity.Boot), key...), 0)
			if err := b.Set(indexKey, next, nil); err != nil {
				return err
			}
			full := b
			b = s.db.NewBatch()
			return s.apply(full)
		})
	}
	if err != nil {
		return errors.Join(err, b.Close())
	}
	return s.apply(b)
}
