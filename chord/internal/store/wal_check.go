package store

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
)

// Pebble treats corruption in the newest WAL as a write torn by a crash, and so as the end of the log,
// unless a chunk in a later block records that the log was synced past that point. This misses corruption
// in two ways. Pebble ignores later chunks in the same 32 KiB block, which carry the same information. And
// the recorded offset falls further behind with each block that a write fills, by most of the log when
// values are large.
//
// The store therefore checks the WAL itself before Pebble opens it. A write starts only after the previous
// one is synced, so the mere presence of writes after a gap proves corruption. Damage to the last one or
// two writes is left to the receipt, which may be behind after a power loss; see receipt.go.
//
// The layout is defined by Pebble's record package, as of FormatWALSyncChunks.

const (
	logSuffix   = ".log"
	logBlock    = 32 << 10
	chunkHeader = 19 // checksum 4, length 2, type 1, log 4, synced up to 8; little-endian
	// The chunk types that record a synced offset. The first two start a write.
	firstSyncChunk   = 9
	lastOpeningChunk = 10
	lastSyncChunk    = 12
	// writesAfterGap is the number of writes after a gap that rules out a crash as its cause. One is not
	// enough, because version 0.1.0 could write a configuration concurrently with a batch of cells.
	writesAfterGap = 2
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// checkWAL returns ErrDamaged if the newest WAL is detectably corrupt.
func (s *Store) checkWAL() error {
	path := s.dir.join(databaseName)
	names, err := s.disk.List(path)
	if err != nil {
		return err
	}
	newest, name := uint64(0), ""
	for _, n := range names {
		if number, isLog := fileNumber(n, logSuffix); isLog && number >= newest {
			newest, name = number, n
		}
	}
	if name == "" {
		return nil
	}
	f, err := s.disk.Open(s.dir.fs.PathJoin(path, name))
	if err != nil {
		return err
	}
	block := make([]byte, logBlock)
	check := walChecker{log: uint32(newest), gap: -1}
	for err == nil {
		var n int
		n, err = io.ReadFull(f, block)
		if check.damaged(block[:n]) {
			err = fmt.Errorf("%w: %s at %d", ErrDamaged, name, check.gap)
		}
	}
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		err = nil
	}
	return errors.Join(err, f.Close())
}

// walChecker scans a WAL block by block.
type walChecker struct {
	log uint32
	at  int // offset of the next block
	// gap is the first offset at which a valid chunk is missing, or -1. writes counts the writes that start
	// after it.
	gap, writes int
}

// damaged consumes the next block and reports whether the gap is in data that was synced.
func (c *walChecker) damaged(block []byte) bool {
	number := binary.LittleEndian.AppendUint32(nil, c.log)
	for i := 0; i+chunkHeader <= len(block); {
		length, synced, ok := parseChunk(block[i:], c.log)
		if !ok {
			if c.gap < 0 {
				c.gap = c.at + i
			}
			// Search instead of stepping, because a recycled log may hold a lot of old data.
			next := bytes.Index(block[i+8:], number) // in the header at i+1, or later
			if next < 0 {
				break
			}
			i += 1 + next
			continue
		}
		if c.gap >= 0 {
			if block[i+6] <= lastOpeningChunk {
				c.writes++
			}
			if synced > uint64(c.gap) || c.writes == writesAfterGap {
				return true
			}
		}
		i += chunkHeader + length
	}
	c.at += len(block)
	return false
}

// parseChunk parses the header at the start of b. ok is false unless b starts with a valid chunk of the
// given log.
func parseChunk(b []byte, log uint32) (length int, synced uint64, ok bool) {
	length = int(binary.LittleEndian.Uint16(b[4:]))
	if b[6] < firstSyncChunk || b[6] > lastSyncChunk || binary.LittleEndian.Uint32(b[7:]) != log || chunkHeader+length > len(b) {
		return 0, 0, false
	}
	ok = binary.LittleEndian.Uint32(b) == maskedChecksum(b[6:chunkHeader+length])
	return length, binary.LittleEndian.Uint64(b[11:]), ok
}

// maskedChecksum returns the checksum of b in the form that logs and tables store.
func maskedChecksum(b []byte) uint32 {
	sum := crc32.Checksum(b, castagnoli)
	return (sum>>15 | sum<<17) + 0xa282ead8
}
