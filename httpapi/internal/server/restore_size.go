package server

import (
	"github.com/klauspost/compress/snappy"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/format/snapfile"
)

// sampleBlock is how much is compressed at a time, as in the tables of a store.
const sampleBlock = 8 << 10

// sizeSample estimates from the first entries of a snapshot how well all of them compress.
type sizeSample struct {
	block, scratch []byte
	keys           int
	keyBytes       int64
	valueBytes     int64
	compressed     int64
}

func (s *sizeSample) add(e *backend.Entry) error {
	s.keys++
	s.keyBytes += int64(len(e.Key))
	s.valueBytes += int64(len(e.Value))
	s.block = append(s.block, e.Key...)
	s.block = append(s.block, e.Value...)
	if len(s.block) >= sampleBlock {
		s.flush()
	}
	return nil
}

func (s *sizeSample) flush() {
	s.scratch = snappy.Encode(s.scratch, s.block)
	s.compressed += int64(len(s.scratch))
	s.block = s.block[:0]
}

// extrapolate returns the compressed size of the keys and values of the whole snapshot.
func (s *sizeSample) extrapolate(whole *snapfile.Info) int64 {
	if s.keyBytes == 0 {
		return 0
	}
	s.flush()
	// Keys count on both sides of the ratio. Otherwise a start with small values would multiply the later ones.
	ratio := float64(s.compressed) / float64(s.keyBytes+s.valueBytes)
	allKeyBytes := float64(s.keyBytes) / float64(s.keys) * float64(whole.Keys)
	return int64(ratio * (allKeyBytes + float64(whole.Bytes)))
}
