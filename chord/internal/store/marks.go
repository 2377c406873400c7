package store

import (
	"encoding/binary"
	"errors"
	"fmt"
	"sync"

	"github.com/cockroachdb/pebble/v2"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
)

// marks holds the mark of each shard. A mark never decreases, because it bounds the shard's promises and a
// promise cannot be revoked.
type marks struct {
	mu      sync.Mutex
	durable []register.Mark
	written []register.Mark // includes the in-flight batch; used only by the committer
}

func (m *marks) get(shard int) register.Mark {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.durable[shard]
}

// raise adds a mark to the in-flight batch and returns the value to write. It returns false if the shard's
// mark is already at least as high. Only the committer calls it.
func (m *marks) raise(shard int, mark register.Mark) (register.Mark, bool) {
	if mark.HighWater <= m.written[shard].HighWater {
		return register.Mark{}, false
	}
	m.written[shard] = mark
	return mark, true
}

// publish records that the in-flight batch is durable.
func (m *marks) publish() {
	m.mu.Lock()
	defer m.mu.Unlock()
	copy(m.durable, m.written)
}

// loadMarks reads the marks of all shards.
func (s *Store) loadMarks() error {
	m := &s.marks
	m.durable = make([]register.Mark, s.Shards())
	m.written = make([]register.Mark, s.Shards())
	err := s.forEachRow(tableMark, nil, func(key, value []byte) error {
		if len(key) != 2 || int(binary.BigEndian.Uint16(key)) >= s.Shards() {
			return fmt.Errorf("invalid mark key %x for %d shards", key, s.Shards())
		}
		mark, err := decodeMark(value)
		m.written[binary.BigEndian.Uint16(key)] = mark
		return err
	})
	m.publish()
	return err
}

// forEachRow calls f for each row of a table in key order, starting at from. Keys omit the table byte, and
// the slices are valid only until f returns. An error from f is reported as ErrDamaged.
func (s *Store) forEachRow(table byte, from []byte, f func(key, value []byte) error) error {
	it, err := s.newIter(nil, &pebble.IterOptions{LowerBound: append([]byte{table}, from...), UpperBound: []byte{table + 1}})
	if err != nil {
		return fmt.Errorf("read table %q: %w", table, err)
	}
	for ok := it.First(); ok && err == nil; ok = it.Next() {
		var value []byte
		if value, err = it.ValueAndErr(); err != nil {
			break
		}
		if e := f(it.Key()[1:], value); e != nil {
			err = fmt.Errorf("%w: %w", ErrDamaged, e)
		}
	}
	if err = errors.Join(err, it.Close()); err != nil {
		return fmt.Errorf("read table %q: %w", table, err)
	}
	return nil
}
