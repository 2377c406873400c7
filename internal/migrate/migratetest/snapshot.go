// Package migratetest builds Vault Raft snapshots for tests of package migrate.
package migratetest

import (
	"archive/tar"
	"compress/gzip"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"io"
)

// Entry is a key of a snapshot.
type Entry struct{ Key, Value string }

// State returns the state.bin of a Vault Raft snapshot with the given entries.
func State(entries ...Entry) []byte {
	var state []byte
	for _, e := range entries {
		var message []byte
		for i, text := range []string{e.Key, e.Value} {
			tag := byte(i+1)<<3 | 2 // a length-delimited field
			message = binary.AppendUvarint(append(message, tag), uint64(len(text)))
			message = append(message, text...)
		}
		state = append(binary.AppendUvarint(state, uint64(len(message))), message...)
	}
	return state
}

// File is a file in a snapshot.
type File struct {
	Name    string
	Content []byte
}

// Files returns the files of a snapshot with the given state, including the checksums.
func Files(state []byte) []File {
	meta := []byte(`{"Version":1,"ID":"bolt-snapshot","Index":7,"Term":2}` + "\n")
	sums := fmt.Sprintf("%x  meta.json\n%x  state.bin\n", sha256.Sum256(meta), sha256.Sum256(state))
	return []File{{"meta.json", meta}, {"state.bin", state}, {"SHA256SUMS", []byte(sums)}, {"SHA256SUMS.sealed", []byte{1, 2, 3}}}
}

// Pack writes the files as a snapshot.
func Pack(w io.Writer, files ...File) error {
	packed := gzip.NewWriter(w)
	archive := tar.NewWriter(packed)
	for _, f := range files {
		if err := archive.WriteHeader(&tar.Header{Name: f.Name, Mode: 0o600, Size: int64(len(f.Content))}); err != nil {
			return err
		}
		if _, err := archive.Write(f.Content); err != nil {
			return err
		}
	}
	if err := archive.Close(); err != nil {
		return err
	}
	return packed.Close()
}
