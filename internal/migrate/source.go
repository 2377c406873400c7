package migrate

import (
	"archive/tar"
	"compress/flate"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/chord-plugin/chord-plugin/internal/format/jsonl"
	"github.com/chord-plugin/chord-plugin/internal/host/hostkeys"
)

// The formats.
const (
	VaultFile      = "vault-file"
	VaultSnapshot  = "vault-raft-snapshot"
	VaultRaft      = "vault-raft"
	ConsulExport   = "consul-export"
	ConsulSnapshot = "consul-snapshot"
	JSON           = "json"
)

// maxRecord bounds the encoded size in bytes of one key and its value in a source.
const maxRecord = jsonl.MaxLine

// entryFunc receives the entries of a source one by one. An error stops the reading.
type entryFunc func(*Entry) error

// writer writes the entries of an export.
type writer interface {
	put(*Entry) error
	// end is called once, after the last entry.
	end() error
}

type format struct {
	name string
	// read includes the path in its own errors, and returns take's errors unchanged.
	read func(in input, take entryFunc) error
	// write is nil for formats that can only be imported.
	write func(io.Writer) writer
	// vault means that the keys belong to a Vault or OpenBao server.
	vault bool
}

var formats = []format{
	{name: VaultFile, read: func(in input, take entryFunc) error { return readVaultFile(in.path, take) }, vault: true},
	{name: VaultRaft, read: readRaftDir, vault: true},
	{name: VaultSnapshot, read: readSnapshot, vault: true},
	{name: ConsulExport, read: readConsul, write: newConsulWriter},
	{name: ConsulSnapshot, read: readConsulSnapshot},
	{name: JSON, read: readJSONL, write: newJSONLWriter},
}

// Readable returns the formats that an Import reads.
func Readable() []string { return names(func(format) bool { return true }) }

// Writable returns the formats that an Export writes.
func Writable() []string { return names(func(f format) bool { return f.write != nil }) }

func names(ok func(format) bool) []string {
	var all []string
	for _, f := range formats {
		if ok(f) {
			all = append(all, f.name)
		}
	}
	return all
}

func formatOf(name string) (format, error) {
	i := slices.IndexFunc(formats, func(f format) bool { return f.name == name })
	if i < 0 {
		return format{}, fmt.Errorf("unknown format %q", name)
	}
	return formats[i], nil
}

// isStorageSpecific reports whether a Vault key belongs to the old storage and must not be migrated: the HA
// locks, the marker and notes of a running migration, and chunks of large Raft messages. Vault's own migration also
// skips its lock and the marker.
func isStorageSpecific(key string) bool {
	return key == hostkeys.ActiveLock || key == hostkeys.ShortLock || key == hostkeys.Migration ||
		strings.HasPrefix(key, hostkeys.MoveLocks) || strings.HasPrefix(key, hostkeys.MoveNotes) ||
		strings.HasPrefix(key, hostkeys.RaftChunks)
}

// input is the file or directory at path or, if content is not nil, the bytes that it returns.
type input struct {
	path    string
	content func() io.Reader
}

// open returns a reader of a file's content from its beginning.
func (in input) open() (io.ReadCloser, error) {
	if in.content != nil {
		return io.NopCloser(in.content()), nil
	}
	return os.Open(in.path)
}

// checkRereadable returns an error unless the input can be read more than once.
func (in input) checkRereadable() error {
	if in.content != nil {
		return nil
	}
	info, err := os.Stat(in.path)
	if err != nil {
		return fmt.Errorf("check the source: %w", err)
	}
	if !info.Mode().IsRegular() && !info.IsDir() {
		return fmt.Errorf("%s is neither a file nor a directory; the source is read twice, so save it to a file first, or pipe it to standard input and specify -", in.path)
	}
	return nil
}

// source is the data to migrate.
type source struct {
	format
	input
	// strip is removed from the start of each key, and prefix is then prepended.
	strip, prefix string
	// withoutKeyring leaves out the key for which a running server waits. The migration mark stops only those that start.
	withoutKeyring bool
	// leftOut is called with each skipped key and the reason.
	leftOut func(key, why string)
	Selection
	// omitted counts what the latest pass did not migrate, apart from the keys passed to leftOut.
	omitted tally
}

// each reads all entries from the beginning, with their destination names. It can be called repeatedly.
func (s *source) each(ctx context.Context, take entryFunc) error {
	if err := s.checkRereadable(); err != nil {
		return err
	}
	if err := checkOrigin(s.input, s.name); err != nil {
		return err
	}
	whole := !s.vault
	s.omitted = tally{}
	unchosen := tally{}
	err := s.read(s.input, func(e *Entry) error {
		if err := ctx.Err(); err != nil {
			return err
		}
		switch {
		case e.notKey:
			s.omitted.add(e.omitted...)
			return nil
		case !e.scope.equal(s.scope()):
			s.omitted.addNamed("keys in "+e.scope.String(), "keys in further namespaces")
			if s.scope() == (scope{}) {
				unchosen.addNamed(e.scope.String(), "further namespaces")
			}
			return nil
		case hostkeys.InJournal(e.Key):
			s.omitted.add("keys of the standbys' journal")
			return nil
		case !s.selects(e.Key):
			s.omitted.add("keys that -only or -exclude leaves out")
			return nil
		case e.skipReason != "":
			s.leftOut(e.Key, e.skipReason)
			return nil
		}
		key, ok := strings.CutPrefix(e.Key, s.strip)
		if !ok {
			return fmt.Errorf("%s: key %.200q does not start with %q, the prefix to strip; use -only to leave such keys out", s.path, e.Key, s.strip)
		}
		if s.vault && isStorageSpecific(key) {
			s.leftOut(e.Key, "specific to the source storage")
			return nil
		}
		whole = whole || key == hostkeys.Keyring
		if s.withoutKeyring && key == hostkeys.Keyring {
			return nil
		}
		e.Key = s.prefix + key
		for _, kind := range e.omitted {
			s.omitted.addNamed(kind, "further parts of keys")
		}
		return take(e)
	})
	if err == nil && len(unchosen) > 0 {
		return fmt.Errorf("%s has keys outside the default namespace (%s); import one namespace at a time with -namespace and -partition, each under its own -prefix, including -namespace default", s.path, unchosen)
	}
	if err == nil && !whole {
		return fmt.Errorf("%s has no key %q, so it is not the complete storage of a Vault", s.path, hostkeys.Keyring)
	}
	return err
}

// errRecordTooLarge is the error for a record larger than maxRecord.
var errRecordTooLarge = jsonl.ErrTooLong

// readError returns the error for a source that is truncated or unreadable.
func readError(path string, err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return fmt.Errorf("%s is truncated: %w", path, io.ErrUnexpectedEOF)
	}
	if errors.Is(err, tar.ErrHeader) || errors.Is(err, gzip.ErrHeader) || errors.Is(err, gzip.ErrChecksum) || errors.As(err, new(flate.CorruptInputError)) {
		return fmt.Errorf("%s is damaged or is not a snapshot: %w; copy the original file again, without converting or compressing it", path, err)
	}
	return fmt.Errorf("%s: %w", path, err)
}
