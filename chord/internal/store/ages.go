package store

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"hash/fnv"
	"io"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

const (
	// agesName is the file that holds Ages. It is in the database's directory, so that every release removes it with the
	// database. It holds entries of three big-endian words, followed by their CRC-32.
	agesName      = "AGES"
	ageEntryBytes = 3 * 8
)

// Ages records for how long a member has observed versions of expiring keys, so that their lifetimes continue after a
// restart. An entry is a lower bound, and stays true however old or incomplete the record is.
type Ages map[version]time.Duration

// A version is the hash of a key, and one of its modify indexes.
type version struct{ key, index uint64 }

func versionOf(key string, index uint64) version {
	h := fnv.New64a()
	h.Write([]byte(key))
	return version{h.Sum64(), index}
}

// Set records the age of a key with a modify index.
func (a Ages) Set(key string, index uint64, age time.Duration) { a[versionOf(key, index)] = age }

// Get returns the age of a key with a modify index, or 0 if it is not recorded.
func (a Ages) Get(key string, index uint64) time.Duration { return a[versionOf(key, index)] }

func (s *Store) agesPath() string { return s.dir.fs.PathJoin(s.dir.join(databaseName), agesName) }

// SaveAges replaces the saved ages, unless the disk is full. It does not sync, because their loss only makes keys last
// longer.
func (s *Store) SaveAges(ages Ages) error {
	if s.Space().Full() {
		return nil
	}
	b := make([]byte, 0, len(ages)*ageEntryBytes+crc32.Size)
	for v, age := range ages {
		b = binary.BigEndian.AppendUint64(b, v.key)
		b = binary.BigEndian.AppendUint64(b, v.index)
		b = binary.BigEndian.AppendUint64(b, uint64(age))
	}
	b = binary.BigEndian.AppendUint32(b, crc32.ChecksumIEEE(b))
	f, err := s.dir.fs.Create(s.agesPath(), vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	_, err = f.Write(b)
	return errors.Join(err, f.Close())
}

// LoadAges returns the saved ages. It returns none if their file is missing, unreadable or damaged.
func (s *Store) LoadAges() Ages {
	f, err := s.dir.fs.Open(s.agesPath())
	if err != nil {
		return nil
	}
	defer f.Close()
	b, err := io.ReadAll(f)
	if err != nil || len(b)%ageEntryBytes != crc32.Size {
		return nil
	}
	entries, sum := b[:len(b)-crc32.Size], b[len(b)-crc32.Size:]
	if crc32.ChecksumIEEE(entries) != binary.BigEndian.Uint32(sum) {
		return nil
	}
	ages := make(Ages, len(entries)/ageEntryBytes)
	for ; len(entries) > 0; entries = entries[ageEntryBytes:] {
		v := version{key: binary.BigEndian.Uint64(entries), index: binary.BigEndian.Uint64(entries[8:])}
		ages[v] = time.Duration(binary.BigEndian.Uint64(entries[16:]))
	}
	return ages
}
