//go:build !linux && !darwin

package unixsock

import (
	"errors"
	"io/fs"
	"net"
)

func listen(string, fs.FileMode) (*net.UnixListener, error) { return nil, errors.ErrUnsupported }

func socketUID(int) (int, error) { return 0, errors.ErrUnsupported }

func socketPID(int) int { return 0 }

func ownerOf(fs.FileInfo) (uid int, ok bool) { return 0, false }
