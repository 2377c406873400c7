//go:build unix

package backup

import (
	"path/filepath"
	"syscall"
)

// mountPoint returns the topmost directory on the way to dir that is on dir's file system, or "" if dir does
// not exist. Unlike a device number, it stays the same when a volume is mounted again.
func mountPoint(dir string) string {
	dir, err := filepath.Abs(dir)
	if err == nil {
		dir, err = filepath.EvalSymlinks(dir)
	}
	var own, parent syscall.Stat_t
	if err != nil || syscall.Stat(dir+"/.", &own) != nil { // the dot triggers an automount
		return ""
	}
	for dir != "/" && syscall.Stat(filepath.Dir(dir), &parent) == nil && parent.Dev == own.Dev {
		dir = filepath.Dir(dir)
	}
	return dir
}
