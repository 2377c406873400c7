package agent

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/chord-plugin/chord-plugin/chord"
	"github.com/chord-plugin/chord-plugin/internal/backup"
)

// Modes of access(2).
const (
	mayWrite = 2
	mayEnter = 1
)

// checkAccess returns an error unless the process has the given access to path.
func checkAccess(path string, mode uint32) error {
	err := syscall.Access(path, mode)
	if err != nil {
		return fmt.Errorf("user ID %d cannot write to %s: %w; correct its owner and mode, or choose another path",
			os.Getuid(), path, err)
	}
	return nil
}

// checkWritableDir returns an error unless the agent could create files in dir.
func (v *validation) checkWritableDir(dir string) error {
	info, err := os.Stat(dir)
	switch {
	case errors.Is(err, fs.ErrNotExist) && v.provided(dir):
		return nil
	case errors.Is(err, fs.ErrNotExist):
		return fmt.Errorf("the directory %s does not exist; create it for the agent's user", dir)
	case err == nil && !info.IsDir():
		return fmt.Errorf("%s is a file; specify a directory", dir)
	}
	return checkAccess(dir, mayWrite|mayEnter)
}

// checkCreatableDir is like checkWritableDir, for a directory that the agent creates along with its parents.
func (v *validation) checkCreatableDir(dir string) error {
	parent := dir
	for isMissing(parent) && !v.provided(parent) && filepath.Dir(parent) != parent {
		parent = filepath.Dir(parent)
	}
	err := v.checkWritableDir(parent)
	if parent != dir && errors.Is(err, fs.ErrPermission) {
		return fmt.Errorf("%s does not exist, and user ID %d cannot create it; create it for that user", dir, os.Getuid())
	}
	return err
}

func isMissing(path string) bool {
	_, err := os.Stat(path)
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR)
}

func (v *validation) provided(dir string) bool {
	return slices.Contains(v.service.Directories, filepath.Clean(dir))
}

// checkStore checks the data directory.
func (v *validation) checkStore() error {
	dir := v.node.DataDir
	if dir == "" {
		return nil
	}
	err := v.checkCreatableDir(dir)
	if err != nil || !exists(dir) {
		return v.blame("data_dir", err)
	}
	err = chord.InspectDataDir(dir)
	if errors.Is(err, chord.ErrDamaged) { // The member then runs as a client until the ring has replaced it.
		v.warn(v.blame("data_dir", err))
		return nil
	}
	if err != nil {
		return v.blame("data_dir", err)
	}
	_, err = v.departure().check()
	return v.blame("data_dir", err)
}

func (v *validation) checkSockets() error {
	postgres := v.postgres.socket
	if v.hasInvalid("postgres_socket") {
		postgres = ""
	}
	return errors.Join(
		v.blame("postgres_socket", v.checkSocket(postgres, true)),
		v.blame("postgres_socket_group", v.checkGroup(v.postgres.group)),
		v.blame("http_addr", v.checkSocket(v.httpSocket, false)),
		v.blame("http_socket_group", v.checkGroup(v.httpSocketGroup)),
	)
}

// checkSocket checks the path of a socket, unless it is empty. createsDir says whether the agent creates its directory.
func (v *validation) checkSocket(path string, createsDir bool) error {
	if path == "" {
		return nil
	}
	info, err := os.Lstat(path)
	dir := filepath.Dir(path)
	switch {
	case v.inDataDir(path):
		return fmt.Errorf("%s is in the data directory, which only the agent may enter; choose a path outside it", path)
	case err == nil && info.Mode().Type() != fs.ModeSocket:
		return fmt.Errorf("%s exists and is not a socket; remove it, or choose another path", path)
	case createsDir && exists(filepath.Dir(dir)):
		return v.checkCreatableDir(dir)
	}
	return v.checkWritableDir(dir)
}

// checkGroup checks that the agent could give a socket to the group, unless that is empty.
func (v *validation) checkGroup(group string) error {
	if group == "" {
		return nil
	}
	gid, err := lookupGroup(group)
	if err != nil {
		return err
	}
	groups, err := os.Getgroups()
	if err != nil || os.Geteuid() == 0 || os.Getegid() == gid || slices.Contains(groups, gid) {
		return err
	}
	if v.service.GroupsKnown {
		return fmt.Errorf("the service is not in the group %s; "+
			"add SupplementaryGroups=%[1]s with systemctl edit chord-plugin", group)
	}
	v.warn(fmt.Errorf("user ID %d is not in the group %s; add it, unless the agent's unit has SupplementaryGroups=%[2]s",
		os.Geteuid(), group))
	return nil
}

// checkOtherPaths checks the remaining paths to which the agent writes. It starts without snapshots and the audit log.
func (v *validation) checkOtherPaths() error {
	if v.snapshotDir != "" && !backup.IsURL(v.snapshotDir) {
		v.warn(v.blame("snapshot_dir", v.checkCreatableDir(v.snapshotDir)))
	}
	switch {
	case v.auditLog == "", v.auditLog == auditStdout:
	case exists(v.auditLog):
		v.warn(v.blame("audit_log", checkAccess(v.auditLog, mayWrite)))
	default:
		v.warn(v.blame("audit_log", v.checkWritableDir(filepath.Dir(v.auditLog))))
	}
	if v.postgres.mirrorDir == "" {
		return nil
	}
	return v.blame("postgres_mirror_dir", v.checkWritableDir(v.postgres.mirrorDir))
}
