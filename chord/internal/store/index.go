package store

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
)

// Two secondary indexes list the cells that refer to a session and the cells that expire. (A third index is
// in fenced_index.go.) Index rows are written in the same batch as their cell, so none is ever missing.
//
// Rows are removed lazily. When a cell changes, its old row becomes stale, and the first scan that finds
// the row asks the committer to remove it. The committer checks the row again, which is safe because no
// cell changes between two of its batches.

// indexVersion identifies the rules by which index rows are derived. Open rebuilds indexes that have
// another version or none.
const indexVersion = 2

// rebuildBytes is the approximate batch size of a rebuild.
const rebuildBytes = 4 << 20

// maxStale bounds the stale rows that one page of a scan queues for removal, because the committer has to
// check each of them.
const maxStale = 256

var indexKey = []byte{tableIndex}

// appendHeldPrefix appends the prefix of a session's rows: the length of its name, then the name.
func appendHeldPrefix(dst []byte, session string) []byte {
	dst = binary.AppendUvarint(append(dst, tableHeld), uint64(len(session)))
	return append(dst, session...)
}

// decodeHeld decodes a row that consists of appendHeldPrefix followed by a key.
func decodeHeld(row []byte) (h Held, err error) {
	n, size := binary.Uvarint(row[1:])
	if size <= 0 || n > uint64(len(row)-1-size) {
		return h, fmt.Errorf("%w: invalid session index row of %d bytes", ErrDamaged, len(row))
	}
	rest := row[1+size:]
	return Held{Session: string(rest[:n]), Key: string(rest[n:])}, nil
}

// addIndexRows adds a cell's index rows to b.
func addIndexRows(b *pebble.Batch, key string, v *register.Value) error {
	now, then := v.HolderSessions()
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

// isStale reports whether an index row no longer matches its cell, as last written by the committer. The
// caller must hold dbMu.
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
			now, then := c.Value.HolderSessions()
			stale = now != session && then != session
		} else {
			stale = c.Value.Expires == 0
		}
		return err
	})
	return stale, err
}

// prune removes the rows that are still stale. Only the committer calls it, before it adds any cells to b,
// so that rows written later in the batch take precedence.
func (s *Store) prune(b *pebble.Batch, rows [][]byte) error {
	for _, row := range rows {
		stale, err := s.isStale(row)
		if err == nil && stale {
			err = b.Delete(row, nil)
		}
		if unlessUnreadable(err) != nil {
			return err
		}
	}
	return nil
}

// pruneLater queues stale rows for removal, on a best-effort basis.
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

// encodeIndex encodes the row that marks the indexes as complete as of a boot.
func encodeIndex(boot uint64) []byte {
	return binary.BigEndian.AppendUint64([]byte{rowVersion, indexVersion}, boot)
}

// decodeIndex reports whether the indexes are complete as of a boot. If they are not, next is the key at
// which to resume the rebuild.
func decodeIndex(b []byte, boot uint64) (complete bool, next []byte) {
	rest, ok := bytes.CutPrefix(b, encodeIndex(boot))
	if !ok {
		return false, nil
	}
	return len(rest) == 0, bytes.Clone(rest)
}

// rebuild writes the index rows of all cells, starting at the key from. It records its progress in the row
// indexKey.
func (s *Store) rebuild(from []byte) error {
	s.log.Info("rebuilding indexes; this reads the whole data directory once", "from", string(from))
	b := s.db.NewBatch()
	var err error
	if len(from) == 0 { // the fenced index must be exact
		err = b.DeleteRange([]byte{tableFenced}, []byte{tableFenced + 1}, nil)
	}
	if err == nil {
		err = s.forEachRow(tableCell, from, func(key, value []byte) error {
			c, err := register.DecodeCell(value)
			if err == nil {
				err = errors.Join(addIndexRows(b, string(key), &c.Value), setFenced(b, string(key), &c))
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
