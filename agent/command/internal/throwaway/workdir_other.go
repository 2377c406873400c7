//go:build !unix

package throwaway

import (
	"errors"
	"os/exec"
)

var errNoUnix = errors.New("the server needs Unix sockets; run this command on a machine with Linux or macOS")

type workDir struct {
	path  string
	close func()
}

func newWorkDir(*Account) (*workDir, error) { return nil, errNoUnix }

func (*workDir) start(*exec.Cmd) error { return errNoUnix }
