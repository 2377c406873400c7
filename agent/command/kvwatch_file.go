package command

import (
	"bytes"
	"fmt"
	"io"
	"io/fs"
)

// An outputFile is standard output that is redirected to a regular file.
type outputFile interface {
	io.Seeker
	Stat() (fs.FileInfo, error)
	Sync() error
	Truncate(size int64) error
}

// asOutputFile returns w if it is a regular file, and nil otherwise.
func asOutputFile(w io.Writer) outputFile {
	if f, ok := w.(outputFile); ok {
		if info, err := f.Stat(); err == nil && info.Mode().IsRegular() {
			return f
		}
	}
	return nil
}

// syncOutput makes the lines in w durable if it is a regular file.
func syncOutput(w io.Writer) error {
	if f := asOutputFile(w); f != nil {
		if err := f.Sync(); err != nil {
			return fmt.Errorf("sync the printed changes: %w", err)
		}
	}
	return nil
}

// removePartialLine removes the incomplete line that a failed write has left at the end of a regular file.
// The next run would otherwise append its first line to it. written is the part of the write that succeeded.
func removePartialLine(w io.Writer, written []byte) error {
	f, partial := asOutputFile(w), int64(len(written)-bytes.LastIndexByte(written, '\n')-1)
	if f == nil || partial == 0 {
		return nil
	}
	end, err := f.Seek(0, io.SeekCurrent)
	if err != nil {
		return err
	}
	if info, err := f.Stat(); err != nil || info.Size() != end { // Never remove what another process wrote.
		return err
	}
	if err := f.Truncate(end - partial); err != nil {
		return err
	}
	_, err = f.Seek(-partial, io.SeekCurrent) // The next run may inherit the offset.
	return err
}
