// Package snapfile reads and writes snapshot files, which hold a consistent cut of a ring's keys.
//
// The file uses Consul's layout, so that "consul snapshot save" can verify it: a gzipped tar of meta.json,
// state.bin and SHA256SUMS. state.bin is in the format of package jsonl.
package snapfile

import (
	"archive/tar"
	"compress/gzip"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"time"

	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/internal/format/jsonl"
)

// The files in a snapshot, in order.
const (
	metaFile  = "meta.json"
	stateFile = "state.bin"
	sumsFile  = "SHA256SUMS"
)

// lastingCompression is the level for files that are kept. The levels below it store a block as it is if nothing in it
// repeats, which leaves ciphertext in base64 a third larger than the data.
const lastingCompression = 7

// Meta is the content of meta.json. The fields before Chord are the ones that Consul's CLI reads.
type Meta struct {
	Version       int
	ID            string
	Index, Term   uint64
	Configuration struct{ Servers []struct{} }
	Size          int64

	// Chord holds chord-plugin's own metadata.
	Chord Info
}

// Info describes a snapshot.
type Info struct {
	// RingID identifies the ring that the snapshot was taken from. Agent is the version of the program that
	// wrote it.
	RingID, Agent string
	// RingName is that ring's ring_name, which tells it from a copy. Older snapshots do not have it.
	RingName string `json:",omitempty"`
	Time     time.Time
	// Prefix, if not empty, is the prefix that the keys were restricted to.
	Prefix string `json:",omitempty"`
	// Chain is zero in an ordinary snapshot.
	Chain Chain `json:",omitzero"`
	// Keys counts the keys, Bytes the size of their values, and Records the ring's internal records.
	Keys, Records int
	Bytes         int64
	// Fleeting counts the ephemeral keys, which were omitted because they are deleted with the session that
	// holds them.
	Fleeting int
	// LongestKey and LargestValue, in bytes, allow checking in advance whether a ring can store all keys.
	// Older snapshots do not have them.
	LongestKey   int `json:",omitempty"`
	LargestValue int `json:",omitempty"`
	// ACLs is not stored. Read counts it.
	ACLs ACLCounts `json:",omitzero"`
}

// ACLCounts counts the records that users know of.
type ACLCounts struct{ Tokens, Policies, Roles int }

// Source is the data to write to a snapshot.
type Source struct {
	ringadmin.Instance
	Info
	// Records are the ring's internal records.
	Records []*jsonl.Entry
	// All includes ephemeral keys and each key's State. Such a snapshot is meant for inspection, not for
	// restoring.
	All bool
}

// Write writes a snapshot.
func (s *Source) Write(w io.Writer) error {
	info := s.Info
	info.Time = s.At()
	return write(w, lastingCompression, &info, s.Records, func(values bool, take func(*jsonl.Entry, int) error) error {
		info.Fleeting = 0
		return s.Each(s.Prefix, values, func(e *ringadmin.InstantEntry) error {
			if e.Fleeting && !s.All {
				info.Fleeting++
				return nil
			}
			return take(s.line(e), e.Size)
		})
	})
}

// A walk calls take for each key in order, with the size of its value. It may omit the values unless values is set.
type walk func(values bool, take func(e *jsonl.Entry, size int) error) error

// write writes a file, and adds its counts to info. It walks the keys twice, because a tar header needs the file's size
// in advance.
func write(w io.Writer, compression int, info *Info, records []*jsonl.Entry, keys walk) error {
	info.Time, info.Records = info.Time.UTC(), len(records)
	var measured jsonl.SizeCounter
	for _, e := range records {
		if err := measured.Put(e, len(e.Value)); err != nil {
			return err
		}
	}
	err := keys(false, func(e *jsonl.Entry, size int) error {
		info.Keys++
		info.Bytes += int64(size)
		info.LongestKey, info.LargestValue = max(info.LongestKey, len(e.Key)), max(info.LargestValue, size)
		return measured.Put(e, size)
	})
	if err != nil {
		return err
	}
	at := info.Time.UnixMilli()
	meta := Meta{Version: 1, ID: fmt.Sprintf("chord-%d", at), Index: uint64(at), Term: 1, Chord: *info}
	meta.Configuration.Servers = []struct{}{}
	if meta.Size, err = measured.End(); err != nil {
		return err
	}
	text, err := json.Marshal(meta)
	if err != nil {
		return err
	}
	packed, err := gzip.NewWriterLevel(w, compression)
	if err != nil {
		return err
	}
	archive := tar.NewWriter(packed)
	put := func(name string, size int64, write func(w io.Writer) error) (sum []byte, err error) {
		if err := archive.WriteHeader(&tar.Header{Name: name, Mode: 0o600, Size: size, ModTime: info.Time}); err != nil {
			return nil, err
		}
		h := sha256.New()
		err = write(io.MultiWriter(archive, h))
		return h.Sum(nil), err
	}
	metaSum, err := put(metaFile, int64(len(text)), func(w io.Writer) error { _, err := w.Write(text); return err })
	if err != nil {
		return err
	}
	stateSum, err := put(stateFile, meta.Size, func(w io.Writer) error { return writeState(w, records, keys) })
	if err != nil {
		return err
	}
	sums := fmt.Sprintf("%x  %s\n%x  %s\n", metaSum, metaFile, stateSum, stateFile)
	if _, err := put(sumsFile, int64(len(sums)), func(w io.Writer) error { _, err := io.WriteString(w, sums); return err }); err != nil {
		return err
	}
	if err := archive.Close(); err != nil {
		return err
	}
	return packed.Close()
}

// writeState writes state.bin.
func writeState(w io.Writer, records []*jsonl.Entry, keys walk) error {
	lines := jsonl.NewWriter(w)
	for _, e := range records {
		if err := lines.Put(e); err != nil {
			return err
		}
	}
	if err := keys(true, func(e *jsonl.Entry, _ int) error { return lines.Put(e) }); err != nil {
		return err
	}
	return lines.End()
}

func (s *Source) line(e *ringadmin.InstantEntry) *jsonl.Entry {
	line := &jsonl.Entry{Key: e.Key, Value: e.Value, Flags: e.Flags, Expires: e.ExpiresAfter}
	if s.All {
		line.State = &jsonl.State{CreateIndex: e.CreateIndex, ModifyIndex: e.ModifyIndex, Session: e.Session, LockIndex: e.LockIndex, LockToken: e.LockToken}
	}
	return line
}
