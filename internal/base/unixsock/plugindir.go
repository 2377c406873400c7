package unixsock

import (
	"os"
	"path/filepath"
	"strings"
)

const (
	// PluginDirVariable is go-plugin's variable. It tells a plugin where to put its sockets, and a host where to create
	// that directory.
	PluginDirVariable = "PLUGIN_UNIX_SOCKET_DIR"
	// PluginDirPrefix begins the name of the directory that a host creates for the sockets of one plugin.
	PluginDirPrefix = "chord-"
)

// PluginParents lists the places where a host may create that directory, best first. The first may be empty. A container
// with a read-only root still has /dev/shm.
func PluginParents() []string {
	return []string{os.Getenv(PluginDirVariable), os.TempDir(), "/tmp", "/dev/shm"}
}

// IsPluginDir reports whether dir is such a directory, belongs to the user uid, and is closed to all others. A symbolic
// link does not count, because its owner could redirect it.
func IsPluginDir(dir string, uid int) bool {
	info, err := os.Lstat(dir)
	if err != nil || !info.IsDir() || info.Mode().Perm() != 0o700 {
		return false
	}
	owner, ok := ownerOf(info)
	return ok && owner == uid && strings.HasPrefix(filepath.Base(dir), PluginDirPrefix)
}
