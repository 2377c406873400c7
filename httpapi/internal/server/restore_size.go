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
	// weight counts the bytes of the values, and one for each key, since values may be empty.
	weight     int64
	compressed int64
}

func (s *sizeSample) add(e *backend.Entry) error {
	s.weight += int64(len(e.Value)) + 1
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
	if s.weight == 0 {
		return 0
	}
	s.flush()
	return int64(float64(s.compressed) * float64(whole.Bytes+int64(whole.Keys)) / float64(s.weight))
}
