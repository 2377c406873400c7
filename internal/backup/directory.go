package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/chord-plugin/chord-plugin/internal/base/atomicfile"
)

// unfinishedName matches the temporary files of atomicfile.Save, and captures the final name.
var unfinishedName = regexp.MustCompile(`^\.(.+)\.[0-9]+\.tmp$`)

// Directory is a Store in the file system. It never creates its directory, which may be on a volume that has been
// unmounted.
type Directory struct {
	path string
	// measure and hasMember are nil without LeaveRoomIf.
	measure   func() (free, total uint64, ok bool)
	hasMember func(total uint64) bool
}

// NewDirectory returns the store at path.
func NewDirectory(path string) *Directory {
	// Clean would drop "link/..", whereas the system goes to the parent of the link's target.
	if resolved, err := filepath.EvalSymlinks(path); err == nil && strings.Contains(path, "..") {
		path = resolved
	}
	return &Directory{path: filepath.Clean(path)}
}

// Path implements Store.
func (d *Directory) Path(name string) string { return filepath.Join(d.path, name) }

func (d *Directory) errMissing() error {
	return fmt.Errorf("the directory %s does not exist; create it, or mount its volume", d.path)
}

// Probe implements Store.
func (d *Directory) Probe(context.Context) error {
	if err := d.checkRoom(roomCheckBytes); err != nil {
		return err
	}
	f, err := os.CreateTemp(d.path, ".probe")
	if err == nil {
		_, err = f.WriteString("probe") // an empty file fits on a full disk
		err = errors.Join(err, f.Close(), os.Remove(f.Name()))
	}
	switch {
	case errors.Is(err, fs.ErrPermission):
		return fmt.Errorf("%s is not writable for user %d; change its owner, or choose another directory", d.path, os.Getuid())
	case errors.Is(err, fs.ErrNotExist):
		return d.errMissing()
	}
	return err
}

// Put implements Store.
func (d *Directory) Put(_ context.Context, name string, overwrite bool, write func(io.Writer) error, check func(io.Reader) error) error {
	if _, err := os.Stat(d.path); errors.Is(err, fs.ErrNotExist) {
		return d.errMissing()
	}
	withinRoom := func(file io.Writer) error { return write(d.WithinRoom(file)) }
	return atomicfile.Save(d.Path(name), overwrite, withinRoom, func(path string) error {
		f, err := os.Open(path)
		if err != nil {
			return err
		}
		defer f.Close() // read-only
		return check(f)
	})
}

// Open implements Store.
func (d *Directory) Open(_ context.Context, name string) (io.ReadCloser, error) {
	return os.Open(d.Path(name))
}

// List implements Store.
func (d *Directory) List(_ context.Context, prefix string) (files []File, _ error) {
	all, err := os.ReadDir(d.path)
	for _, entry := range all {
		if !strings.HasPrefix(entry.Name(), prefix) {
			continue
		}
		if f, ok := d.examine(entry.Name()); ok {
			files = append(files, f)
		}
	}
	return files, err
}

// Range implements Store. It reads all names, but examines only the files that it yields.
func (d *Directory) Range(_ context.Context, after, before string) iter.Seq2[File, error] {
	return func(yield func(File, error) bool) {
		all, err := os.ReadDir(d.path)
		if err != nil {
			yield(File{}, err)
			return
		}
		for _, entry := range all {
			if !InRange(entry.Name(), after, before) {
				continue
			}
			if f, ok := d.examine(entry.Name()); ok && !yield(f, nil) {
				return
			}
		}
	}
}

// examine returns the file with a name, unless that is known not to be a complete file.
func (d *Directory) examine(name string) (_ File, ok bool) {
	if unfinishedName.MatchString(name) {
		return File{}, false
	}
	info, err := os.Stat(d.Path(name))
	switch {
	case errors.Is(err, fs.ErrNotExist): // It has just been pruned.
		return File{}, false
	case err != nil:
		// A snapshot that is left out loses its increments. Failing instead would hide the other files from a restore.
		return File{Name: name}, true
	}
	return File{name, info.Size(), info.ModTime()}, info.Mode().IsRegular()
}

// Folders implements FolderLister.
func (d *Directory) Folders(context.Context) (names []string, _ error) {
	all, err := os.ReadDir(d.path)
	for _, f := range all {
		if f.IsDir() {
			names = append(names, f.Name())
		}
	}
	return names, err
}

// Remove implements Store.
func (d *Directory) Remove(_ context.Context, name string) error { return os.Remove(d.Path(name)) }

// RemoveUnfinished implements Store.
func (d *Directory) RemoveUnfinished(ctx context.Context, match func(string) bool) error {
	all, err := os.ReadDir(d.path)
	for _, f := range all {
		if m := unfinishedName.FindStringSubmatch(f.Name()); m != nil && match(m[1]) {
			err = errors.Join(err, d.Remove(ctx, f.Name()))
		}
	}
	return err
}
