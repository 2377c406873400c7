package server

import (
	"github.com/klauspost/compress/snappy"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/backup/snapfile"
)

// sampleBlock is how much is compressed at a time, as in the tables of a store.
const sampleBlock = 8 << 10

// sizeSample estimates from the first entries of a snapshot how well all of them compress.
type sizeSample struct {
	count int
	// A store holds each key twice: with its value, and in an index.
	entries, keys compressor
}

func (s *sizeSample) add(e *backend.Entry) error {
	s.count++
	s.entries.add(e.Key, e.Value)
	s.keys.add(e.Key, nil)
	return nil
}

// extrapolate returns the compressed size of the keys and values of the whole snapshot.
func (s *sizeSample) extrapolate(whole *snapfile.Info) int64 {
	if s.keys.in == 0 {
		return 0
	}
	keyBytes := float64(s.keys.in) / float64(s.count) * float64(whole.Keys)
	return int64(s.entries.ratio()*(keyBytes+float64(whole.Bytes)) + s.keys.ratio()*keyBytes)
}

// compressor compresses a stream in blocks, and counts the bytes before and after.
type compressor struct {
	block, scratch []byte
	in, out        int64
}

func (c *compressor) add(key string, value []byte) {
	c.in += int64(len(key) + len(value))
	c.block = append(c.block, key...)
	c.block = append(c.block, value...)
	if len(c.block) >= sampleBlock {
		c.flush()
	}
}

func (c *compressor) flush() {
	c.scratch = snappy.Encode(c.scratch, c.block)
	c.out += int64(len(c.scratch))
	c.block = c.block[:0]
}

// ratio returns the compressed size of the stream as a fraction of the original.
func (c *compressor) ratio() float64 {
	c.flush()
	return float64(c.out) / float64(c.in)
}
