package ringdir

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"github.com/chord-plugin/chord-plugin/agent/internal/agent"
)

// DefaultLink returns the path of the symbolic link to the user's default ring, or "" if the user has no home.
func DefaultLink(environ []string) string {
	if config := agent.Lookup(environ, "XDG_CONFIG_HOME"); filepath.IsAbs(config) {
		return filepath.Join(config, "chord-plugin", "ring")
	}
	if home := agent.Lookup(environ, "HOME"); filepath.IsAbs(home) {
		return filepath.Join(home, ".config", "chord-plugin", "ring")
	}
	return ""
}

// MakeDefault points link at a directory, and reports whether it does. It keeps a link to another ring, so that a
// second ring never redirects the commands that are meant for the first.
func MakeDefault(link, dir string) (bool, error) {
	ours, err := os.Stat(filepath.Join(dir, RingFile))
	if err != nil {
		return false, err
	}
	if current, err := os.Stat(filepath.Join(link, RingFile)); err == nil {
		return os.SameFile(current, ours), nil
	}
	dir, err = filepath.Abs(dir)
	if err != nil {
		return false, err
	}
	if err := os.MkdirAll(filepath.Dir(link), 0o700); err != nil {
		return false, err
	}
	if _, err := os.Readlink(link); err == nil { // Anything else is the user's.
		_ = os.Remove(link) // If it remains, the next call says so.
	}
	err = os.Symlink(dir, link)
	return err == nil, err
}

// ReadOwn returns the ring of a directory, or nil if it has none. It refuses a ring that another user has described,
// who could otherwise receive the values and tokens of anyone who runs a command in that directory.
func ReadOwn(dir string, environ []string) (*Ring, error) {
	path := filepath.Join(dir, RingFile)
	info, err := os.Lstat(path)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	owner := int(info.Sys().(*syscall.Stat_t).Uid)
	bySudo := os.Geteuid() == 0 && strconv.Itoa(owner) == agent.Lookup(environ, "SUDO_UID")
	if owner != os.Geteuid() && !bySudo {
		return nil, fmt.Errorf("%s belongs to another user; run the command as that user, or in another directory", path)
	}
	return Read(dir)
}

// Find returns the machine whose HTTP API is at addr, which may also be only its name or its address.
func (r *Ring) Find(addr string) (Machine, bool) {
	addr = strings.TrimSuffix(strings.TrimPrefix(addr, "https://"), "/")
	if host, port, err := net.SplitHostPort(addr); err == nil && port == httpPort {
		addr = host
	}
	for _, m := range r.Machines {
		if m.is(addr) {
			return m, true
		}
	}
	return Machine{}, false
}
