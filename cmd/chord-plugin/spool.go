package main

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"fmt"
	"io"
	"math"
	"os"
)

// spool lets an input be read a second time: write what is read the first time to keep, and
// then take it from read.
type spool struct {
	keep  io.Writer
	read  io.Reader
	close func()
}

// rereadable returns a spool for an input that has not been read yet. A regular file is its own
// spool. Anything else goes to a temporary file, encrypted with a key that only this process has:
// people pipe secrets so that they never reach a disk in the clear.
func rereadable(in io.Reader) (*spool, error) {
	if f, ok := in.(*os.File); ok {
		if stat, err := f.Stat(); err == nil && stat.Mode().IsRegular() {
			at, err := f.Seek(0, io.SeekCurrent)
			return &spool{io.Discard, io.NewSectionReader(f, at, math.MaxInt64-at), func() {}}, err
		}
	}
	key, iv := make([]byte, 32), make([]byte, aes.BlockSize) // the key is used once
	rand.Read(key)
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, err
	}
	f, err := os.CreateTemp("", "chord-plugin-*.tmp")
	if err != nil {
		return nil, fmt.Errorf("make a temporary file (TMPDIR says where): %w", err)
	}
	removed := os.Remove(f.Name()) == nil // so that nothing is left after a crash; Windows refuses
	return &spool{
		keep: cipher.StreamWriter{S: cipher.NewCTR(block, iv), W: f},
		read: cipher.StreamReader{S: cipher.NewCTR(block, iv), R: io.NewSectionReader(f, 0, math.MaxInt64)},
		close: func() {
			f.Close() // its content is not needed any more
			if !removed {
				os.Remove(f.Name())
			}
		},
	}, nil
}
