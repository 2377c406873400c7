package snapfile

import (
	"archive/tar"
	"bufio"
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"strings"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/format/jsonl"
)

const (
	// maxSmall bounds the size of meta.json and SHA256SUMS, in bytes.
	maxSmall = 64 << 10
	// maxOverhead bounds the decompressed size of a snapshot, excluding its keys, in bytes.
	maxOverhead = 1 << 20
)

// limitedReader fails once it has returned a given number of bytes.
type limitedReader struct {
	r    io.Reader
	left int64
}

func (b *limitedReader) Read(p []byte) (int, error) {
	if b.left <= 0 {
		return 0, errors.New("decompressed data exceeds the declared size")
	}
	n, err := b.r.Read(p)
	b.left -= int64(n)
	return n, err
}

// ErrDamaged is wrapped by the error for a corrupt or truncated snapshot.
var ErrDamaged = errors.New("the snapshot is damaged or truncated")

// ErrWrongKey is the error of a decrypting reader that lacks the right key. Read does not report it as damage.
var ErrWrongKey = errors.New("the snapshot is encrypted to another key than the one in -identity")

// ReadInfo reads only a snapshot's metadata, and does not verify it.
func ReadInfo(r io.Reader) (*Info, error) {
	enough := errors.New("enough")
	info, err := Read(r, func(*Info) error { return enough }, nil)
	if err != enough {
		return nil, err
	}
	return info, nil
}

// Read calls begin, which may be nil, with a snapshot's metadata, and then take with each entry. The
// checksums come last, so the entries can be trusted only if Read returns no error.
func Read(r io.Reader, begin func(*Info) error, take func(e *jsonl.Entry) error) (*Info, error) {
	var refused error // error from begin or take, returned as is
	in := &inputWatcher{r: r}
	info, err := read(in, func(i *Info) error {
		if begin != nil {
			refused = begin(i)
		}
		return refused
	}, func(_ int, e *jsonl.Entry) error {
		refused = take(e)
		return refused
	})
	var foreign foreignError
	switch {
	case refused != nil:
		return info, refused
	case err != nil && in.failed != nil:
		return info, in.failed
	case errors.Is(err, ErrWrongKey):
		return info, err
	case errors.As(err, &foreign):
		return info, backend.Errorf(backend.Invalid, "", "%w", foreign)
	case err != nil:
		return info, fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	return info, nil
}

func read(r io.Reader, begin func(*Info) error, take func(line int, e *jsonl.Entry) error) (*Info, error) {
	in := bufio.NewReader(r)
	switch head, err := in.Peek(2); {
	case err != nil && err != io.EOF:
		return nil, err
	case bytes.Equal(head, []byte{0x1f, 0x8b}):
	case IsEncrypted(in):
		return nil, foreignError{Encrypted}
	default:
		return nil, errors.New("not a gzip file, as snapshots are; use import for a file from chord-plugin export")
	}
	packed, err := gzip.NewReader(in)
	if err != nil {
		return nil, err
	}
	unpacked := &limitedReader{packed, maxOverhead}
	archive := tar.NewReader(unpacked)
	sums := map[string]string{}
	var size int64 // size of the current file
	next := func(name string, use func(r io.Reader) error) error {
		head, err := archive.Next()
		if err != nil {
			return fmt.Errorf("find %s: %w", name, err)
		}
		if head.Name != name {
			return fmt.Errorf("found %.50q where %s was expected: is this a chord-plugin snapshot?", head.Name, name)
		}
		size = head.Size
		h := sha256.New()
		if err := use(io.TeeReader(archive, h)); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		if _, err := io.Copy(h, archive); err != nil { // the part that use did not read
			return fmt.Errorf("%s: %w", name, err)
		}
		sums[name] = fmt.Sprintf("%x", h.Sum(nil))
		return nil
	}
	small := func(r io.Reader) ([]byte, error) {
		text, err := io.ReadAll(io.LimitReader(r, maxSmall+1))
		if err == nil && len(text) > maxSmall {
			err = errors.New("file is too large")
		}
		return text, err
	}
	var meta Meta
	if err := next(metaFile, func(r io.Reader) error {
		text, err := small(r)
		if err == nil {
			err = json.Unmarshal(text, &meta)
		}
		return err
	}); err != nil {
		return nil, err
	}
	if meta.Chord.Agent == "" {
		if origin := originOfNext(archive); origin == Consul || origin == Vault {
			return nil, foreignError{origin}
		}
		return nil, errors.New("not a chord-plugin snapshot")
	}
	if err := begin(&meta.Chord); err != nil {
		return &meta.Chord, err
	}
	var seen tally
	if err := next(stateFile, func(r io.Reader) error {
		if size != meta.Size {
			return fmt.Errorf("size is %d bytes, but %s declares %d", size, metaFile, meta.Size)
		}
		unpacked.left += min(size, math.MaxInt64-maxOverhead)
		readLines := jsonl.Read
		if meta.Chord.HoldsChanges() {
			readLines = jsonl.ReadChanges
		}
		err := readLines(r, func(line int, e *jsonl.Entry) error {
			if err := seen.add(e, &meta.Chord); err != nil {
				return &jsonl.LineError{Line: line, Err: err}
			}
			return take(line, e)
		})
		if errors.Is(err, io.EOF) {
			err = io.ErrUnexpectedEOF
		}
		return err
	}); err != nil {
		return &meta.Chord, err
	}
	var declared []byte
	if err := next(sumsFile, func(r io.Reader) (err error) { declared, err = small(r); return err }); err != nil {
		return &meta.Chord, err
	}
	if want := fmt.Sprintf("%s  %s\n%s  %s\n", sums[metaFile], metaFile, sums[stateFile], stateFile); string(declared) != want {
		return &meta.Chord, fmt.Errorf("checksum mismatch: the files do not match %s", sumsFile)
	}
	if _, err := archive.Next(); !errors.Is(err, io.EOF) {
		return &meta.Chord, fmt.Errorf("unexpected data after %s", sumsFile)
	}
	if _, err := io.Copy(io.Discard, unpacked); err != nil { // verifies the gzip checksum at the end
		return &meta.Chord, err
	}
	if seen.keys != meta.Chord.Keys || seen.records != meta.Chord.Records {
		return &meta.Chord, fmt.Errorf("declares %d keys and %d records, but contains %d and %d", meta.Chord.Keys, meta.Chord.Records, seen.keys, seen.records)
	}
	meta.Chord.ACLs = seen.acls
	return &meta.Chord, nil
}

// tally counts entries, so that a snapshot is rejected at the first entry that its metadata does not
// declare.
type tally struct {
	keys, records int
	bytes         int64
	last          string
	acls          ACLCounts
}

func (t *tally) add(e *jsonl.Entry, declared *Info) error {
	switch {
	case e.Record:
		t.records++
		switch kind, _, _ := strings.Cut(e.Key, "/"); kind {
		case "token":
			t.acls.Tokens++
		case "policy":
			t.acls.Policies++
		case "role":
			t.acls.Roles++
		}
	case t.keys > 0 && e.Key == t.last:
		return fmt.Errorf("duplicate key %.200q", e.Key)
	default:
		t.keys, t.bytes, t.last = t.keys+1, t.bytes+int64(len(e.Value)), e.Key
	}
	if t.keys > declared.Keys || t.records > declared.Records || t.bytes > declared.Bytes {
		return fmt.Errorf("more data than %s declares", metaFile)
	}
	return nil
}
