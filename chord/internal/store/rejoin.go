package store

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2"
)

// RejoinState is the state of the directory when the member began to rejoin: the boot number and its
// Progress. It stays the same across restarts until the other members admit the member; see MarkAdmitted.
type RejoinState struct{ Boot, Marks uint64 }

var returningKey = []byte{tableReturning}

// RejoinState returns the state of the directory when the member began to rejoin.
func (s *Store) RejoinState() RejoinState { return s.rejoin }

// recordRejoin records that the member is rejoining, in the batch that increments the boot count. It cannot
// be deferred: a start that ended in between would still be counted, and a stale directory would look one
// boot newer.
func (s *Store) recordRejoin(b *pebble.Batch) error {
	boot := s.identity.Boot
	if boot == 1 {
		return nil // a new member has nothing to rejoin
	}
	r, last, err := s.loadRejoin()
	if err != nil {
		return err
	}
	if last != boot-1 { // no record, or a build that does not maintain it has run since
		r = RejoinState{Boot: boot, Marks: s.Progress()}
	}
	s.rejoin = r
	row := []byte{rowVersion}
	for _, v := range []uint64{r.Boot, r.Marks, boot} {
		row = binary.BigEndian.AppendUint64(row, v)
	}
	return b.Set(returningKey, row, nil)
}

// MarkAdmitted records that the other members have admitted the member. The record is durable when it returns
// nil.
func (s *Store) MarkAdmitted() error {
	if s.rejoin == (RejoinState{}) {
		return nil
	}
	if err := s.acquire(); err != nil {
		return err
	}
	defer s.release()
	batch := s.db.NewBatch()
	if err := batch.Delete(returningKey, nil); err != nil {
		return err
	}
	return s.apply(batch)
}

// loadRejoin returns the record written by recordRejoin, and the boot at which it was last written.
func (s *Store) loadRejoin() (r RejoinState, last uint64, err error) {
	b, closer, err := s.db.Get(returningKey)
	if errors.Is(err, pebble.ErrNotFound) {
		return r, 0, nil
	}
	if err != nil {
		return r, 0, fmt.Errorf("read the rejoin record: %w", err)
	}
	defer func() { err = errors.Join(err, closer.Close()) }()
	if len(b) != 25 || b[0] != rowVersion {
		return r, 0, fmt.Errorf("%w: invalid rejoin record: %d bytes, not a row of version %d", ErrDamaged, len(b), rowVersion)
	}
	r = RejoinState{Boot: binary.BigEndian.Uint64(b[1:]), Marks: binary.BigEndian.Uint64(b[9:])}
	return r, binary.BigEndian.Uint64(b[17:]), nil
}
