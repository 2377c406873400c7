package throwaway

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// Inspect returns how a server on this machine was started. It needs Linux, and root or the server's own user.
func Inspect(pid int) (*Server, error) {
	proc := filepath.Join("/proc", strconv.Itoa(pid))
	args, argsErr := readStrings(filepath.Join(proc, "cmdline"))
	environ, environErr := readStrings(filepath.Join(proc, "environ"))
	program, programErr := os.Readlink(filepath.Join(proc, "exe"))
	dir, dirErr := os.Readlink(filepath.Join(proc, "cwd"))
	status, statusErr := os.ReadFile(filepath.Join(proc, "status"))
	for _, err := range []error{argsErr, environErr, programErr, dirErr, statusErr} {
		if err != nil {
			return nil, err
		}
	}
	s := &Server{Configs: configArguments(args), Dir: dir, Environ: environ}
	s.Program = strings.TrimSuffix(program, " (deleted)") // An upgrade has replaced the file.
	if !slices.Contains(args, "server") || len(s.Configs) == 0 {
		return nil, fmt.Errorf("the process %d was not started with server -config", pid)
	}
	account, err := accountIn(string(status))
	if err == nil && int(account.UID) != os.Geteuid() {
		s.Account = account
	}
	return s, err
}

// IsOpenBao reports whether program is OpenBao, judging by its file name.
func IsOpenBao(program string) bool { return strings.Contains(filepath.Base(program), "bao") }

// PackagedAccount returns the account under which the package of a program runs it, or nil if there is none, or if this
// process cannot change its own. A server that ran as root might create an audit file that the real one cannot write.
func PackagedAccount(program string) *Account {
	name := "vault"
	if IsOpenBao(program) {
		name = "openbao"
	}
	u, err := user.Lookup(name)
	if err != nil || os.Geteuid() != 0 {
		return nil
	}
	groups, _ := u.GroupIds() // The server names a file that it cannot read.
	return &Account{UID: parseIDs(u.Uid)[0], GID: parseIDs(u.Gid)[0], Groups: parseIDs(groups...)}
}

// parseIDs returns the numbers among some words.
func parseIDs(words ...string) (ids []uint32) {
	for _, word := range words {
		if id, err := strconv.ParseUint(word, 10, 32); err == nil {
			ids = append(ids, uint32(id))
		}
	}
	return ids
}

// readStrings reads a file in which each string ends with a zero byte.
func readStrings(path string) ([]string, error) {
	data, err := os.ReadFile(path)
	return strings.Split(string(bytes.TrimSuffix(data, []byte{0})), "\x00"), err
}

// configArguments returns the values of the flag -config.
func configArguments(args []string) (paths []string) {
	for i, arg := range args {
		name, value, hasValue := strings.Cut(arg, "=")
		switch {
		case name != "-config" && name != "--config":
		case hasValue:
			paths = append(paths, value)
		case i+1 < len(args):
			paths = append(paths, args[i+1])
		}
	}
	return paths
}

// accountIn returns the effective account in the status of a process.
func accountIn(status string) (*Account, error) {
	ids := map[string][]uint32{}
	for line := range strings.Lines(status) {
		name, values, _ := strings.Cut(line, ":")
		ids[name] = parseIDs(strings.Fields(values)...)
	}
	const effective = 1
	if len(ids["Uid"]) <= effective || len(ids["Gid"]) <= effective {
		return nil, errors.New("the kernel does not name the server's user")
	}
	return &Account{UID: ids["Uid"][effective], GID: ids["Gid"][effective], Groups: ids["Groups"]}, nil
}
