package install

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"

	"github.com/chord-plugin/chord-plugin/agent/internal/bundle"
	"github.com/chord-plugin/chord-plugin/internal/base/atomicfile"
)

// sameID leaves a file's user or group as it is.
const sameID = -1

// Install writes the files of a plan. If it fails or is interrupted, the next plan for the same bundle completes it.
func (p *Plan) Install(ctx context.Context) error {
	if p.Refusal != nil {
		return p.Refusal
	}
	m := p.m
	uid, gid, err := m.createAccount(ctx)
	if err != nil {
		return err
	}
	if err := m.makeDir(bundle.ConfigDir, 0o750, sameID, gid); err != nil {
		return err
	}
	// Later, the directory may be a network share, and even looking at it could hang.
	if p.First && !m.has(bundle.BackupDir) {
		if err := m.makeDir(bundle.BackupDir, 0o700, uid, gid); err != nil {
			return err
		}
	}
	if err := p.copyBinary(); err != nil {
		return err
	}
	p.linkBinary()
	next := record{Manifest: p.manifest, Sums: map[string]string{}}
	for _, f := range p.Files {
		switch f.State {
		case Kept:
			next.Sums[f.Path] = p.old.Sums[f.Path]
		case Removed:
			err = os.Remove(m.path(f.Path))
		default:
			next.Sums[f.Path] = checksum(f.content)
			err = m.write(f, gid)
		}
		if err != nil {
			return err
		}
	}
	text, err := json.MarshalIndent(next, "", "  ")
	if err != nil {
		return err
	}
	return m.write(File{Path: recordPath, Mode: forAgent, content: append(text, '\n')}, gid)
}

// Start enables and starts the agent. Without restart, one that is running only reloads its files: a restart on all machines
// at once, as from a configuration tool, would be an outage.
func (m *Machine) Start(ctx context.Context, restart bool) error {
	verb := "reload-or-restart"
	if restart {
		verb = "restart"
	}
	for _, args := range [][]string{{"daemon-reload"}, {"enable", Service}, {verb, Service}} {
		if err := m.Run(ctx, "systemctl", args...); err != nil {
			return err
		}
	}
	return nil
}

// createAccount returns the agent's user and group, which it creates if the package has not.
func (m *Machine) createAccount(ctx context.Context) (uid, gid int, err error) {
	if _, err := m.UserID(Account); err != nil {
		line := fmt.Sprintf(`u %s - "chord-plugin agent" %s`, Account, bundle.ConfigDir)
		if err := m.Run(ctx, "systemd-sysusers", "--inline", line); err != nil {
			return 0, 0, fmt.Errorf("%w\nCreate the system user and the group %s yourself, and repeat this command", err, Account)
		}
	}
	uid, userErr := m.UserID(Account)
	gid, groupErr := m.GroupID(Account)
	return uid, gid, errors.Join(userErr, groupErr)
}

func (p *Plan) copyBinary() error {
	if p.Binary == "" {
		return nil
	}
	content, err := os.ReadFile(p.m.Executable)
	if err != nil {
		return err
	}
	return p.m.write(File{Path: p.Binary, Mode: 0o755, content: content}, sameID)
}

// linkBinary gives the bare binary the package's path too, because RHEL's sudo does not search /usr/local/bin. That fails
// where /usr is read-only, and Command then has the whole path.
func (p *Plan) linkBinary() {
	if m := p.m; !m.hasPackage() && m.binary() == localBinary {
		_ = os.Symlink(localBinary, m.path(packagedBinary))
	}
}

// Command returns how to name the installed program after sudo.
func (m *Machine) Command() string {
	if _, err := os.Lstat(m.path(packagedBinary)); err != nil && !m.hasPackage() {
		return localBinary
	}
	return path.Base(packagedBinary)
}

// write replaces a file atomically. gid is the agent's group. Of an unchanged file, it only restores the permissions.
func (m *Machine) write(f File, gid int) error {
	if f.Mode != forAgent {
		gid = sameID
	}
	protect := func(name string) error { return errors.Join(os.Chown(name, sameID, gid), os.Chmod(name, f.Mode)) }
	if f.State == Unchanged {
		return protect(m.path(f.Path))
	}
	if err := m.makeParents(f.Path); err != nil {
		return err
	}
	write := func(w io.Writer) error {
		_, err := w.Write(f.content)
		return err
	}
	return atomicfile.Save(m.path(f.Path), true, write, protect)
}

// makeDir creates a directory if it is missing, and sets its owner and mode whatever the umask is.
func (m *Machine) makeDir(name string, mode fs.FileMode, uid, gid int) error {
	if err := m.makeParents(name); err != nil {
		return err
	}
	dir := m.path(name)
	if err := os.Mkdir(dir, mode); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return errors.Join(os.Chown(dir, uid, gid), os.Chmod(dir, mode))
}

func (m *Machine) makeParents(name string) error {
	parent := path.Dir(name)
	if m.has(parent) {
		return nil
	}
	return m.makeDir(parent, 0o755, sameID, sameID)
}
