package throwaway

import (
	"bytes"
	"errors"
	"fmt"
	"os"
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
		for value := range strings.FieldsSeq(values) {
			if id, err := strconv.ParseUint(value, 10, 32); err == nil {
				ids[name] = append(ids[name], uint32(id))
			}
		}
	}
	const effective = 1
	if len(ids["Uid"]) <= effective || len(ids["Gid"]) <= effective {
		return nil, errors.New("the kernel does not name the server's user")
	}
	return &Account{UID: ids["Uid"][effective], GID: ids["Gid"][effective], Groups: ids["Groups"]}, nil
}
