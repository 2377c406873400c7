package store

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"

	"github.com/cockroachdb/pebble/v2"
)

// CopyProgress records a member's progress in copying the keys that it will own in Epoch. It has copied up to the
// key After, from members that had promised nothing above Bound. Part is the fraction completed.
type CopyProgress struct {
	Epoch uint64
	After string
	Bound uint64
	Part  float64
}

var copiedKey = []byte{tableCopied}

// SaveCopyProgress saves the progress that CopyProgress returns. When it returns nil, the progress is
// durable, as are all cells that were durable before the call.
func (s *Store) SaveCopyProgress(c CopyProgress) error {
	if err := s.acquire(); err != nil {
		return err
	}
	defer s.release()
	b := []byte{rowVersion}
	b = binary.BigEndian.AppendUint64(b, c.Epoch)
	b = binary.BigEndian.AppendUint64(b, c.Bound)
	b = binary.BigEndian.AppendUint64(b, math.Float64bits(c.Part))
	batch := s.db.NewBatch()
	if err := batch.Set(copiedKey, append(b, c.After...), nil); err != nil {
		return err
	}
	return s.apply(batch)
}

// CopyProgress returns the last saved progress, or the zero value if there is none.
func (s *Store) CopyProgress() (c CopyProgress, err error) {
	if err := s.acquire(); err != nil {
		return c, err
	}
	defer s.release()
	b, closer, err := s.db.Get(copiedKey)
	if errors.Is(err, pebble.ErrNotFound) {
		return c, nil
	}
	if err != nil {
		return c, fmt.Errorf("store: read copy progress: %w", err)
	}
	defer func() { err = errors.Join(err, closer.Close()) }()
	if len(b) < 25 || b[0] != rowVersion {
		return c, fmt.Errorf("store: invalid copy progress: %d bytes, not a row of version %d", len(b), rowVersion)
	}
	c.Epoch, c.Bound = binary.BigEndian.Uint64(b[1:]), binary.BigEndian.Uint64(b[9:])
	c.Part, c.After = math.Float64frombits(binary.BigEndian.Uint64(b[17:])), string(b[25:])
	return c, nil
}
