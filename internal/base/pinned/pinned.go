// Package pinned keeps hold of a program, so that a restart runs the same one although an upgrade has replaced its file.
package pinned

import (
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
)

// A Program is an executable file as it was when Open found it.
type Program struct {
	path string
	info fs.FileInfo
	// held keeps the file in existence. It is nil on systems that cannot execute a file without a name.
	held *os.File
}

// Open pins the program at path. The caller must close it.
func Open(path string) (*Program, error) {
	path, err := filepath.Abs(path)
	if err != nil {
		return nil, err
	}
	held, err := hold(path)
	if err != nil {
		return nil, err
	}
	p := &Program{path: path, held: held}
	p.info, err = os.Stat(path)
	if err != nil {
		p.Close()
		return nil, err
	}
	return p, nil
}

// Path returns a path by which this process can execute the program until Close. It fails if the program is lost.
func (p *Program) Path() (string, error) {
	if p.isAt(p.path) {
		return p.path, nil
	}
	if p.held != nil {
		descriptor := fmt.Sprint("/proc/self/fd/", p.held.Fd())
		if p.isAt(descriptor) && !isScript(descriptor) {
			return descriptor, nil
		}
	}
	return "", fmt.Errorf("%s has been changed, replaced or removed since it was first started", p.path)
}

func (p *Program) isAt(path string) bool {
	now, err := os.Stat(path)
	return err == nil && os.SameFile(now, p.info) && now.Size() == p.info.Size() && now.ModTime().Equal(p.info.ModTime())
}

// isScript reports whether an interpreter would have to open path, by which time exec has closed our descriptors.
func isScript(path string) bool {
	f, err := os.Open(path)
	if err != nil {
		return false // A script must be readable.
	}
	defer f.Close()
	var magic [2]byte
	_, err = io.ReadFull(f, magic[:])
	return err == nil && string(magic[:]) == "#!"
}

// Close releases the file.
func (p *Program) Close() {
	if p.held != nil {
		_ = p.held.Close() // Nothing was written.
	}
}
