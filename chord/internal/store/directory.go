package store

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/internal/base/unixsock"
)

// The names of the entries in a data directory.
const (
	formatName    = "FORMAT"
	formatTmpName = "FORMAT.tmp"
	receiptName   = "RECEIPT"
	lockName      = "LOCK"
	databaseName  = "db"
	reserveName   = "reserve"
)

// directory is a locked data directory.
type directory struct {
	fs     vfs.FS
	path   string
	lock   io.Closer
	format format // as read at open
	// hadAside is set if the directory had one of asideNames at open.
	hadAside bool

	reserve *reserve

	writing sync.Mutex   // serializes writes of FORMAT after open
	raised  atomic.Int64 // the format last written by raiseFormat
}

func newDirectory(fsys vfs.FS, path string) *directory {
	return &directory{fs: fsys, path: path, reserve: &reserve{fs: fsys, dir: fsys.PathJoin(path, reserveName)}}
}

// openDirectory checks and locks the data directory at path, and initializes it if it is empty. It does not
// modify a directory that is not a data directory or has an unsupported format.
func openDirectory(fsys vfs.FS, path string, shards int) (*directory, error) {
	d := newDirectory(fsys, path)
	if err := d.makeDir(); err != nil {
		return nil, err
	}
	if _, err := d.inspect(); err != nil {
		return nil, err
	}
	lock, err := fsys.Lock(d.join(lockName))
	if err != nil {
		return nil, d.explainLock(err)
	}
	d.lock = lock
	if err := d.initialize(shards); err != nil {
		return nil, errors.Join(err, lock.Close())
	}
	return d, nil
}

// Inspect returns the error with which Open would reject the entries or the format of an existing directory. It neither
// locks nor changes the directory, which may be in use, and does not read the database.
func Inspect(dir string) error {
	_, err := newDirectory(vfs.Default, dir).inspect()
	return err
}

func (d *directory) join(name string) string { return d.fs.PathJoin(d.path, name) }

// initialize reads the FORMAT file, or creates it in an empty directory. The directory must be locked.
func (d *directory) initialize(shards int) error {
	ours, err := d.inspect() // check again: another process may have initialized it
	if err != nil {
		return err
	}
	if !ours {
		return d.writeFormat(format{Product: product, Format: ring.BaseLevel, Shards: shards, State: stateNew})
	}
	switch d.format.State {
	case stateNew:
		return d.removeDatabase()
	case stateRefused:
		return nil // Options.Restored decides
	}
	if _, err := d.fs.Stat(d.join(databaseName)); errors.Is(err, fs.ErrNotExist) {
		return d.missingDatabaseError()
	}
	return nil
}

// missingDatabaseError returns the error for a directory whose database is gone.
func (d *directory) missingDatabaseError() error {
	return fmt.Errorf("data directory %s: the database is missing, and a member must not rejoin without its promises; "+
		"restore the complete directory, or start with an empty directory as a new member: %w", d.path, ErrDamaged)
}

// damagedError returns the error for a directory that has lost data.
func (d *directory) damagedError(cause error) error {
	if !errors.Is(cause, ErrDamaged) {
		cause = fmt.Errorf("%w: %w", ErrDamaged, cause)
	}
	return fmt.Errorf("data directory %s: the data is damaged; move it away and start with an empty directory as a new member, but only if the other members have a quorum: %w", d.path, cause)
}

// markReady records that the database holds an identity.
func (d *directory) markReady() error {
	if d.format.State == stateReady {
		return nil
	}
	f := d.format
	f.State = stateReady
	return d.writeFormat(f)
}

// markRefused records that the directory must not be opened again. It leaves d.format unchanged, because
// other goroutines read it concurrently.
func (d *directory) markRefused() error {
	d.writing.Lock()
	defer d.writing.Unlock()
	f := d.format
	f.State, f.Format = stateRefused, max(f.Format, int(d.raised.Load()))
	if err := d.replaceFormat(f.encode()); err != nil {
		return d.explain("write its FORMAT file", err)
	}
	return nil
}

// raiseFormat raises the format to level, which locks out builds that do not support that level. It leaves
// d.format unchanged, because other goroutines read it concurrently.
func (d *directory) raiseFormat(level int) error {
	d.writing.Lock()
	defer d.writing.Unlock()
	if level <= max(d.format.Format, int(d.raised.Load())) {
		return nil
	}
	f := d.format
	f.Format = level
	if err := d.replaceFormat(f.encode()); err != nil {
		return d.explain("write its FORMAT file", err)
	}
	d.raised.Store(int64(level))
	return nil
}

// makeDir durably creates the directory if it is missing, with access for the owner only.
func (d *directory) makeDir() error {
	var missing []string
	for p := d.path; ; p = d.fs.PathDir(p) {
		info, err := d.fs.Stat(p)
		if err == nil && !info.IsDir() {
			return fmt.Errorf("data directory %s: %s is a file; specify a directory, or a path that does not exist yet", d.path, p)
		}
		if err == nil {
			break
		}
		if !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, syscall.ENOTDIR) {
			return d.explain("inspect it", err)
		}
		missing = append(missing, p)
		if d.fs.PathDir(p) == p {
			break
		}
	}
	if len(missing) == 0 {
		return nil
	}
	if err := d.fs.MkdirAll(d.path, 0o700); err != nil {
		return d.explain("create it", err)
	}
	for _, p := range missing {
		if err := syncDir(d.fs, d.fs.PathDir(p)); err != nil {
			return d.explain("sync its parent", err)
		}
	}
	return nil
}

// inspect reports whether the directory is a data directory, and if so reads its format. It returns false
// for an empty directory and an error for anything else.
func (d *directory) inspect() (ours bool, err error) {
	names, err := d.fs.List(d.path)
	if err != nil {
		return false, d.explain("list it", err)
	}
	d.hadAside = slices.ContainsFunc(asideNames, func(name string) bool { return slices.Contains(names, name) })
	used := slices.Contains(names, receiptName) && (slices.Contains(names, databaseName) || d.hadAside)
	if slices.Contains(names, formatName) {
		b, err := readFile(d.fs, d.join(formatName), maxFormatFile)
		if err != nil {
			return false, d.explain("read its FORMAT file", err)
		}
		if d.format, err = parseFormat(b); err != nil {
			if used && !errors.Is(err, errOtherVersion) {
				return false, d.damagedError(err)
			}
			return false, fmt.Errorf("data directory %s: %w", d.path, err)
		}
		return true, nil
	}
	if used {
		return false, d.damagedError(errors.New("the FORMAT file is missing"))
	}
	slices.Sort(names)
	for _, name := range names {
		// An interrupted first start leaves the first two, and the root of a dedicated file system has the
		// third. The others hold none of a member's current data.
		if !slices.Contains([]string{lockName, formatTmpName, "lost+found", reserveName, RetiredName, receiptName, unixsock.PluginDirName}, name) && !slices.Contains(asideNames, name) {
			return false, fmt.Errorf("data directory %s: contains %q but no FORMAT file, so it is not a chord-plugin data directory; specify an empty one", d.path, name)
		}
	}
	return false, nil
}

// writeFormat atomically and durably replaces the FORMAT file.
func (d *directory) writeFormat(f format) error {
	if err := d.replaceFormat(f.encode()); err != nil {
		return d.explain("write its FORMAT file", err)
	}
	d.format = f
	return nil
}

func (d *directory) replaceFormat(b []byte) error {
	if err := d.reserve.retry(func() error { return d.renameFormat(b) }); err != nil {
		return err
	}
	return syncDir(d.fs, d.path)
}

// renameFormat writes a new file and renames it to FORMAT.
func (d *directory) renameFormat(b []byte) error {
	tmp := d.join(formatTmpName)
	f, err := d.fs.Create(tmp, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	_, err = f.Write(b)
	if err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return err
	}
	return d.fs.Rename(tmp, d.join(formatName))
}

// close releases the lock.
func (d *directory) close() error {
	if err := d.lock.Close(); err != nil {
		return fmt.Errorf("data directory %s: unlock: %w", d.path, err)
	}
	return nil
}

// explainLock distinguishes a directory that is in use from one that is not writable.
func (d *directory) explainLock(err error) error {
	// fcntl(2) returns EAGAIN or EACCES, whereas opening the file returns a PathError.
	if !errors.As(err, new(*fs.PathError)) &&
		(errors.Is(err, syscall.EAGAIN) || errors.Is(err, syscall.EACCES) || strings.Contains(err.Error(), "held by current process")) {
		return fmt.Errorf("data directory %s: %w by another member; stop that process, or give each member its own directory", d.path, ErrInUse)
	}
	return d.explain("lock it", err)
}

// explain wraps err with the attempted operation and, if there is one, a remedy.
func (d *directory) explain(doing string, err error) error {
	hint := ""
	switch {
	case errors.Is(err, fs.ErrPermission):
		hint = "; make it readable and writable for the user that runs this process"
	case errors.Is(err, syscall.EROFS):
		hint = "; it is on a read-only file system"
	case errors.Is(err, syscall.ENOSPC):
		hint = "; the disk is full and the reserve is used up: free 64 MiB or enlarge the disk"
	}
	return fmt.Errorf("data directory %s: cannot %s: %w%s", d.path, doing, err, hint)
}

func syncDir(fsys vfs.FS, path string) error {
	f, err := fsys.OpenDir(path)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

// readFile reads a file of at most limit bytes.
func readFile(fsys vfs.FS, path string, limit int64) ([]byte, error) {
	f, err := fsys.Open(path)
	if err != nil {
		return nil, err
	}
	b, err := io.ReadAll(io.LimitReader(f, limit+1))
	if err = errors.Join(err, f.Close()); err != nil {
		return nil, err
	}
	if int64(len(b)) > limit {
		return nil, fmt.Errorf("%s is larger than %d bytes", path, limit)
	}
	return b, nil
}
