package migrate

import (
	"archive/tar"
	"bufio"
	"compress/gzip"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/internal/backup/snapfile"
)

// The files in a snapshot. The sealed checksums are ignored, because only the Vault that wrote them can
// decrypt them.
const (
	snapshotMeta   = "meta.json"
	snapshotState  = "state.bin"
	snapshotSums   = "SHA256SUMS"
	snapshotSealed = "SHA256SUMS.sealed"
)

// maxSnapshotFile bounds the size in bytes of each file in a snapshot except state.bin.
const maxSnapshotFile = 1 << 20

// maxSnapshotState bounds the decompressed size in bytes of state.bin.
const maxSnapshotState = 1 << 40

// checkOrigin returns an error that names the right command if in is a snapshot that format does not read.
func checkOrigin(in input, format string) error {
	f, err := in.open()
	if err != nil {
		return nil // the format's reader reports it
	}
	defer f.Close() // read-only
	origin := snapfile.Identify(f)
	if origin == snapfile.Unknown || origin == snapfile.Chord && format == ownSnapshot || origin == snapfile.Vault && format == VaultSnapshot || origin == snapfile.Consul && format == ConsulSnapshot {
		return nil
	}
	return fmt.Errorf("%s is %s", in.path, origin.Advice())
}

// readArchive reads a Raft snapshot of product, which is a gzipped tar with the data in state.bin and a file
// of checksums. readState must read to the end. The checksums are verified last.
func readArchive(in input, product string, readState func(*bufio.Reader) error) error {
	path := in.path
	f, err := in.open()
	if err != nil {
		return fmt.Errorf("open the snapshot: %w", err)
	}
	defer f.Close() // read-only
	unpacked, err := gzip.NewReader(bufio.NewReader(f))
	if errors.Is(err, io.EOF) {
		return fmt.Errorf("%s is empty", path)
	} else if err != nil {
		if dir := unpackedSnapshotDir(path); dir != "" {
			return fmt.Errorf("%s holds an unpacked Raft snapshot, which lacks the writes that are only in the Raft log. Pack it by running this there, and import packed.snap: "+
				"sha256sum meta.json state.bin >SHA256SUMS && tar czf packed.snap meta.json state.bin SHA256SUMS", dir)
		}
		return fmt.Errorf("%s is not a Raft snapshot, which would be gzip-compressed: %w", path, err)
	}
	s := snapshotReader{path: path, product: product, readState: readState, sums: map[string]string{}}
	archive := tar.NewReader(unpacked)
	for {
		header, err := archive.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return readError(path, err)
		}
		if header.Size > maxSnapshotState {
			return fmt.Errorf("%s: %.100q has %d bytes; the limit is %d GiB", path, header.Name, header.Size, maxSnapshotState>>30)
		}
		if err := s.readFile(header.Name, archive); err != nil {
			return err
		}
	}
	// Read to the end, where the gzip checksum is.
	switch n, err := io.Copy(io.Discard, io.LimitReader(unpacked, maxSnapshotFile+1)); {
	case err != nil:
		return readError(path, err)
	case n > maxSnapshotFile:
		return fmt.Errorf("%s is not a %s snapshot: more than %d bytes follow its last file", path, product, maxSnapshotFile)
	}
	return s.check()
}

// savedAt returns when a server wrote a Raft snapshot, or the zero time if the archive does not say. The time of the file
// itself changes with each copy.
func savedAt(in input) time.Time {
	f, err := in.open()
	if err != nil {
		return time.Time{}
	}
	defer f.Close() // read-only
	unpacked, err := gzip.NewReader(f)
	if err != nil {
		return time.Time{}
	}
	header, err := tar.NewReader(unpacked).Next()
	if err != nil || header.ModTime.Unix() <= 0 {
		return time.Time{}
	}
	return header.ModTime.UTC()
}

// unpackedSnapshotDir returns the directory in which a server keeps a snapshot, if path is that directory or one of
// its files, and "" otherwise.
func unpackedSnapshotDir(path string) string {
	if name := filepath.Base(path); name == snapshotState || name == snapshotMeta {
		path = filepath.Dir(path)
	}
	for _, name := range []string{snapshotMeta, snapshotState} {
		if _, err := os.Stat(filepath.Join(path, name)); err != nil {
			return ""
		}
	}
	return path
}

type snapshotReader struct {
	path, product string
	readState     func(*bufio.Reader) error
	// sums holds the hex SHA-256 of each file read so far.
	sums map[string]string
	// declared is the content of SHA256SUMS.
	declared string
}

func (s *snapshotReader) readFile(name string, content io.Reader) error {
	if _, twice := s.sums[name]; twice {
		return fmt.Errorf("%s is not a %s snapshot: it contains %s twice", s.path, s.product, name)
	}
	h := sha256.New()
	summed := io.TeeReader(content, h)
	switch name {
	case snapshotState:
		if err := s.readState(bufio.NewReader(summed)); err != nil {
			return err
		}
	case snapshotMeta, snapshotSums, snapshotSealed:
		text, err := io.ReadAll(io.LimitReader(summed, maxSnapshotFile+1))
		switch {
		case err != nil:
			return readError(s.path, err)
		case len(text) > maxSnapshotFile:
			return fmt.Errorf("%s is not a %s snapshot: %s is larger than %d bytes", s.path, s.product, name, maxSnapshotFile)
		case name == snapshotMeta && !json.Valid(text):
			return fmt.Errorf("%s is not a %s snapshot: %s is not valid JSON", s.path, s.product, name)
		case name == snapshotSums:
			s.declared = string(text)
		}
	default:
		return fmt.Errorf("%s is not a %s snapshot: unexpected file %.100q", s.path, s.product, name)
	}
	s.sums[name] = hex.EncodeToString(h.Sum(nil))
	return nil
}

// check compares the computed checksums with the declared ones.
func (s *snapshotReader) check() error {
	stated := map[string]string{}
	for line := range strings.Lines(s.declared) {
		if fields := strings.Fields(line); len(fields) == 2 {
			stated[fields[1]] = fields[0]
		}
	}
	for _, name := range []string{snapshotMeta, snapshotState} {
		got, ok := s.sums[name]
		switch {
		case !ok:
			return fmt.Errorf("%s is not a %s snapshot: %s is missing", s.path, s.product, name)
		case stated[name] == "":
			return fmt.Errorf("%s has no checksum for %s, so it cannot be verified", s.path, name)
		case stated[name] != got:
			return fmt.Errorf("%s is damaged: %s has SHA-256 %s, expected %s", s.path, name, got, stated[name])
		}
	}
	return nil
}
