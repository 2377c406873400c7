package command

import (
	"bufio"
	"bytes"
	"cmp"
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"fmt"
	"io"
	"math"
	"os"

	"github.com/chord-plugin/chord-plugin/agent/internal/agent"
)

// maxMemorySpool bounds an input that is buffered in memory, in bytes.
const maxMemorySpool = 64 << 20

// spool makes an input readable more than once.
type spool struct {
	// open returns a reader of the input from its beginning. Earlier readers must no longer be used.
	open  func() io.Reader
	close func()
	// err is set if the input could not be read, or the temporary file could not be written. A parser would
	// report that as damaged input.
	err error
}

// newSpool returns a spool for an input that has not been read yet. A regular file is simply read again.
// Any other input goes to a temporary file as it is read, encrypted with a key that only this process
// knows, because users pipe secrets to keep the plaintext off the disk.
func (a *clientFlags) newSpool(in io.Reader) (*spool, error) {
	if f, ok := in.(*os.File); ok {
		if stat, err := f.Stat(); err == nil && stat.Mode().IsRegular() {
			at, err := f.Seek(0, io.SeekCurrent)
			return &spool{open: func() io.Reader { return io.NewSectionReader(f, at, math.MaxInt64-at) }, close: func() {}}, err
		}
	}
	newStream, err := newOneTimeCipher()
	if err != nil {
		return nil, err
	}
	f, discard, err := a.newScratch()
	if err != nil {
		return nil, err
	}
	s := &spool{close: discard}
	rest := &spoolFiller{spool: s, in: in, keep: cipher.StreamWriter{S: newStream(), W: f}}
	s.open = func() io.Reader {
		return io.MultiReader(cipher.StreamReader{S: newStream(), R: io.NewSectionReader(f, 0, math.MaxInt64)}, rest)
	}
	return s, nil
}

// newOneTimeCipher returns a function that starts the same key stream each time.
func newOneTimeCipher() (func() cipher.Stream, error) {
	key, iv := make([]byte, 32), make([]byte, aes.BlockSize) // a zero IV is safe because the key is used once
	rand.Read(key)
	block, err := aes.NewCipher(key)
	return func() cipher.Stream { return cipher.NewCTR(block, iv) }, err
}

// sectionBuffer is the size of the buffers for one of several sections, in bytes.
const sectionBuffer = 64 << 10

// sections keeps any number of outputs in one scratch, encrypted like a spool.
type sections struct {
	file scratch
	size int64
}

func (s *sections) Write(b []byte) (int, error) {
	n, err := s.file.Write(b)
	s.size += int64(n)
	if err != nil {
		return n, fmt.Errorf("write a temporary file (set TMPDIR to change the location): %w", err)
	}
	return n, nil
}

// add is a points.Scratch.
func (s *sections) add(write func(io.Writer) error) (open func() io.Reader, _ error) {
	newStream, err := newOneTimeCipher()
	if err != nil {
		return nil, err
	}
	start := s.size
	w := bufio.NewWriterSize(cipher.StreamWriter{S: newStream(), W: s}, sectionBuffer)
	if err := write(w); err != nil {
		return nil, err
	}
	if err := w.Flush(); err != nil {
		return nil, err
	}
	size := s.size - start
	return func() io.Reader {
		return bufio.NewReaderSize(cipher.StreamReader{S: newStream(), R: io.NewSectionReader(s.file, start, size)}, sectionBuffer)
	}, nil
}

// scratch is where a spool keeps its input.
type scratch interface {
	io.Writer
	io.ReaderAt
}

// newScratch returns a temporary file. A container may have no temporary directory, so unless the user has
// chosen one, it falls back to the member's data directory, and then to memory.
func (a *clientFlags) newScratch() (_ scratch, discard func(), _ error) {
	const pattern = "chord-plugin-*.tmp"
	f, err := os.CreateTemp("", pattern)
	if err != nil && agent.Lookup(a.environ, "TMPDIR") != "" {
		return nil, nil, fmt.Errorf("create a temporary file (set TMPDIR to change the location): %w", err)
	}
	if dir := cmp.Or(a.dataDir, a.environDataDir()); err != nil && dir != "" {
		f, err = os.CreateTemp(dir, pattern)
	}
	if err != nil {
		return &memoryScratch{}, func() {}, nil
	}
	removed := os.Remove(f.Name()) == nil // so that a crash leaves nothing behind; fails on Windows
	return f, func() {
		f.Close() // the contents are no longer needed
		if !removed {
			os.Remove(f.Name())
		}
	}, nil
}

type memoryScratch struct{ data []byte }

func (m *memoryScratch) Write(b []byte) (int, error) {
	if len(m.data)+len(b) > maxMemorySpool {
		return 0, fmt.Errorf("no directory is writable, and the input exceeds the %d MiB that are kept in memory", maxMemorySpool>>20)
	}
	m.data = append(m.data, b...)
	return len(b), nil
}

func (m *memoryScratch) ReadAt(b []byte, at int64) (int, error) {
	return bytes.NewReader(m.data).ReadAt(b, at)
}

// spoolFiller reads the part of the input that is not in the temporary file yet, and appends it there.
type spoolFiller struct {
	spool *spool
	in    io.Reader
	keep  io.Writer
	// end is the error that ended the input, usually io.EOF.
	end error
}

func (r *spoolFiller) Read(b []byte) (n int, _ error) {
	if r.end != nil {
		return 0, r.end
	}
	n, r.end = r.in.Read(b)
	if r.end != nil && r.end != io.EOF {
		r.spool.err = r.end
	}
	if _, err := r.keep.Write(b[:n]); err != nil {
		r.spool.err = fmt.Errorf("buffer the input in a temporary file (set TMPDIR to change the location): %w", err)
		r.end = r.spool.err
		return 0, r.end
	}
	return n, r.end
}
