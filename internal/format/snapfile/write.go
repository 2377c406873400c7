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

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/format/jsonl"
)

// The files in a snapshot, in order.
const (
	metaFile  = "meta.json"
	stateFile = "state.bin"
	sumsFile  = "SHA256SUMS"
)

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
	backend.Instance
	Info
	// Records are the ring's internal records.
	Records []*jsonl.Entry
	// All includes ephemeral keys and each key's State. Such a snapshot is meant for inspection, not for
	// restoring.
	All bool
}

// Write writes a snapshot. It reads the keys twice, because a tar header needs the file's size in advance.
func (s *Source) Write(w io.Writer) error {
	meta := Meta{Version: 1, ID: fmt.Sprintf("chord-%d", s.At().UnixMilli()), Index: uint64(s.At().UnixMilli()), Term: 1, Chord: s.Info}
	meta.Chord.Time, meta.Chord.Records = s.At().UTC(), len(s.Records)
	meta.Configuration.Servers = []struct{}{}
	var measured jsonl.SizeCounter
	for _, e := range s.Records {
		if err := measured.Put(e, len(e.Value)); err != nil {
			return err
		}
	}
	err := s.Each(s.Prefix, false, func(e *backend.InstantEntry) error {
		if e.Fleeting && !s.All {
			meta.Chord.Fleeting++
			return nil
		}
		meta.Chord.Keys++
		meta.Chord.Bytes += int64(e.Size)
		meta.Chord.LongestKey, meta.Chord.LargestValue = max(meta.Chord.LongestKey, len(e.Key)), max(meta.Chord.LargestValue, e.Size)
		return measured.Put(s.line(e), e.Size)
	})
	if err != nil {
		return err
	}
	if meta.Size, err = measured.End(); err != nil {
		return err
	}
	text, err := json.Marshal(meta)
	if err != nil {
		return err
	}
	packed := gzip.NewWriter(w)
	archive := tar.NewWriter(packed)
	put := func(name string, size int64, write func(w io.Writer) error) (sum []byte, err error) {
		if err := archive.WriteHeader(&tar.Header{Name: name, Mode: 0o600, Size: size, ModTime: s.At()}); err != nil {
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
	stateSum, err := put(stateFile, meta.Size, s.writeState)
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
func (s *Source) writeState(w io.Writer) error {
	lines := jsonl.NewWriter(w)
	for _, e := range s.Records {
		if err := lines.Put(e); err != nil {
			return err
		}
	}
	if err := s.Each(s.Prefix, true, func(e *backend.InstantEntry) error {
		if e.Fleeting && !s.All {
			return nil
		}
		return lines.Put(s.line(e))
	}); err != nil {
		return err
	}
	return lines.End()
}

func (s *Source) line(e *backend.InstantEntry) *jsonl.Entry {
	line := &jsonl.Entry{Key: e.Key, Value: e.Value, Flags: e.Flags, Expires: e.ExpiresAfter}
	if s.All {
		line.State = &jsonl.State{CreateIndex: e.CreateIndex, ModifyIndex: e.ModifyIndex, Session: e.Session, LockIndex: e.LockIndex, LockToken: e.LockToken}
	}
	return line
}
