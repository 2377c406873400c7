package store

import (
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2"
)

var departingKey = []byte{tableDeparting}

// Departing reports whether the ring may need the directory although the member is no longer in it, because
// the other members have yet to learn of the configuration that says so.
func (s *Store) Departing() bool { return s.departing.Load() }

// SetDeparting durably changes what Departing reports. Calls must not overlap.
func (s *Store) SetDeparting(departing bool) (err error) {
	if err := s.acquire(); err != nil {
		return err
	}
	defer s.release()
	batch := s.db.NewBatch()
	if departing {
		err = batch.Set(departingKey, []byte{rowVersion}, nil)
	} else {
		err = batch.Delete(departingKey, nil)
	}
	if err != nil {
		return errors.Join(err, batch.Close())
	}
	if err := s.apply(batch); err != nil {
		return err
	}
	s.departing.Store(departing)
	return nil
}

func (s *Store) loadDeparting() error {
	_, closer, err := s.db.Get(departingKey)
	if errors.Is(err, pebble.ErrNotFound) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("read the departure record: %w", err)
	}
	s.departing.Store(true)
	return closer.Close()
}
