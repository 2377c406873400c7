package store

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"syscall"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// A block of a table is bad if the disk cannot read it, or if its checksum is wrong. Pebble sees both as corruption,
// which fails the read or the compaction that needs the block, and nothing else.
//
// The disk verifies checksums itself, because Pebble answers a mismatch with a search for a flipped bit, which takes
// seconds for a large block. In the table format, everything but the footer is a block that ends in its checksum.

const checksumBytes = 4

var errChecksum = errors.New("checksum mismatch")

// blockEnd identifies a block by its file and the offset at which it ends.
type blockEnd struct {
	path string
	end  int64
}

// tableFile is a table that is open for reading.
type tableFile struct {
	vfs.File
	d    *disk
	name string
	info vfs.FileInfo
}

func (d *disk) openTable(name string, opts []vfs.OpenOption) (vfs.File, error) {
	f := &tableFile{d: d, name: name}
	err := d.readWithPatience(name, func() (err error) {
		f.File, f.info, err = openWithInfo(d.FS, name, opts...)
		return err
	})
	switch {
	case errors.Is(err, syscall.EIO):
		return nil, d.badBlock(name, err)
	case err != nil:
		return nil, d.checkRead("open", name, err)
	}
	return f, nil
}

func openWithInfo(fsys vfs.FS, name string, opts ...vfs.OpenOption) (vfs.File, vfs.FileInfo, error) {
	f, err := fsys.Open(name, opts...)
	if err != nil {
		return nil, nil, err
	}
	info, err := f.Stat()
	if err != nil {
		return nil, nil, errors.Join(err, f.Close())
	}
	return f, info, nil
}

func (f *tableFile) Stat() (vfs.FileInfo, error) { return f.info, nil }

// Close hides its error, which loses nothing, and which Pebble would report as a failure of the read.
func (f *tableFile) Close() error {
	_ = f.File.Close()
	return nil
}

// ReadAt reads one block, or the footer.
func (f *tableFile) ReadAt(p []byte, off int64) (int, error) {
	if f.d.isBad(blockEnd{f.name, off + int64(len(p))}) {
		return 0, pebble.ErrCorruption
	}
	err := f.d.readWithPatience(f.name, func() error { return readBlock(f.File, f.info.Size(), p, off) })
	switch {
	case err == nil:
		return len(p), nil
	case isBadBlock(err):
		return 0, f.d.badBlock(f.name, err)
	}
	f.d.fail(fmt.Errorf("read %s: %w", f.name, err))
	return 0, err
}

// readBlock fills p with a block of a table of the given size, and verifies it.
func readBlock(table io.ReaderAt, size int64, p []byte, off int64) error {
	n, err := table.ReadAt(p, off)
	if n < len(p) {
		return fmt.Errorf("block at %d: %w", off, err)
	}
	if off+int64(n) == size {
		return nil // Pebble checks the footer, at no great cost
	}
	data := n - checksumBytes
	if data < 0 || binary.LittleEndian.Uint32(p[data:]) != maskedChecksum(p[:data]) {
		return fmt.Errorf("block at %d: %w", off, errChecksum)
	}
	return nil
}

// isBadBlock reports whether an error of readBlock concerns the block, and not the process or the file handle.
func isBadBlock(err error) bool {
	return errors.Is(err, syscall.EIO) || errors.Is(err, errChecksum) || errors.Is(err, io.EOF)
}

// badBlock returns the error that Pebble gets for a bad block.
func (d *disk) badBlock(name string, cause error) error {
	if cut := d.cutting.Load(); cut != nil && (*cut)[name] {
		// Pebble would take the block for the end of the table, and drop the rest.
		d.fail(fmt.Errorf("read %s during a repair: %w", name, cause))
	}
	return fmt.Errorf("%w: %w", pebble.ErrCorruption, cause)
}

// isBad reports whether a block is known to be bad. Only an examination reads such a block again, because a failing
// disk may take many seconds for each attempt.
func (d *disk) isBad(b blockEnd) bool {
	bad := d.badBlocks.Load()
	return bad != nil && (*bad)[b]
}
