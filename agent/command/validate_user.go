package command

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/chord-plugin/chord-plugin/agent/internal/agent"
	"github.com/chord-plugin/chord-plugin/agent/internal/bundle"
	"github.com/chord-plugin/chord-plugin/agent/internal/install"
)

// unitDirectories are those that systemd creates for the packaged service.
var unitDirectories = []string{bundle.DataDir, bundle.SocketDir, "/var/log/chord-plugin"}

// systemctlTimeout bounds a query of systemd.
const systemctlTimeout = 5 * time.Second

// becomeAgent gives the process the user and the groups of the agent, for good, so that the kernel decides what it may
// read. name is the value of -user. It returns the name of the user, or "" if nothing selects one.
func becomeAgent(ctx context.Context, name, file string) (string, agent.Service, error) {
	var service agent.Service
	path, _ := filepath.Abs(file) // Without a working directory, the file is unreadable anyway.
	packaged := filepath.Dir(path) == bundle.ConfigDir
	if packaged || name == install.Account {
		service.Directories = unitDirectories
	}
	if name == "" {
		_, err := user.Lookup(install.Account)
		if err != nil || !packaged || os.Geteuid() != 0 {
			return "", service, nil
		}
		name = install.Account
	}
	account, err := lookupAccount(name)
	switch {
	case err != nil:
		return "", service, usagef("-user: cannot find the user %q; specify the one that runs the agent", name)
	case account.Uid == strconv.Itoa(os.Geteuid()):
		return name, service, nil
	case os.Geteuid() != 0:
		return "", service, usagef("-user: only root can check as another user; use sudo")
	}
	groups, err := account.GroupIds()
	if err != nil {
		return "", service, fmt.Errorf("list the groups of %s: %w", name, err)
	}
	if name == install.Account {
		added, err := unitGroups(ctx)
		groups, service.GroupsKnown = append(groups, added...), err == nil
	}
	err = setIDs(append([]string{account.Uid, account.Gid}, groups...))
	if err != nil {
		return "", service, fmt.Errorf("become the user %s: %w; to check as root, add -user root", name, err)
	}
	return name, service, nil
}

// lookupAccount finds a user by name or ID.
func lookupAccount(name string) (*user.User, error) {
	account, err := user.Lookup(name)
	if err != nil {
		return user.LookupId(name)
	}
	return account, nil
}

// unitGroups returns the IDs of the SupplementaryGroups of the packaged service. It fails if systemd is not running.
func unitGroups(ctx context.Context) (ids []string, err error) {
	ctx, cancel := context.WithTimeout(ctx, systemctlTimeout)
	defer cancel()
	show := exec.CommandContext(ctx, "systemctl", "show", "--property=SupplementaryGroups", install.Service)
	out, err := show.Output()
	if err != nil {
		return nil, err
	}
	names, ok := strings.CutPrefix(string(out), "SupplementaryGroups=")
	if !ok { // In a chroot, systemctl ignores the request.
		return nil, fmt.Errorf("systemctl printed %q", out)
	}
	for name := range strings.FieldsSeq(names) {
		group, err := user.LookupGroup(name)
		if err != nil {
			group, err = user.LookupGroupId(name)
		}
		if err != nil {
			return nil, err
		}
		ids = append(ids, group.Gid)
	}
	return ids, nil
}

// setIDs sets the user, the group and the supplementary groups of the process, which texts lists in this order.
func setIDs(texts []string) error {
	var ids []int
	for _, text := range texts {
		id, err := strconv.Atoi(text)
		if err != nil {
			return err
		}
		ids = append(ids, id)
	}
	err := syscall.Setgroups(ids[2:])
	if err == nil {
		err = syscall.Setgid(ids[1])
	}
	if err == nil {
		err = syscall.Setuid(ids[0])
	}
	return err
}
