package plugin

import (
	"encoding/binary"
	"fmt"
	"iter"
	"path/filepath"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// This file carries the reports of a standIn to the host. It uses system calls instead of package net, because neither
// side may wait: not for the other, and not for the goroutine that polls the network.

const (
	// timeSize is the size of the time with which a report begins. The session's ID follows.
	timeSize = 8
	// maxReportSize is more than any session's ID needs.
	maxReportSize = 512
)

// sharedClock returns the time on a clock that all processes of the machine share, and that counts suspensions.
func sharedClock() (time.Duration, error) {
	var t unix.Timespec
	err := unix.ClockGettime(unix.CLOCK_BOOTTIME, &t)
	return time.Duration(t.Nano()), err
}

func datagramSocket() (int, error) {
	return unix.Socket(unix.AF_UNIX, unix.SOCK_DGRAM|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
}

// reportRenewal sends a report to the socket at path. It drops the report if the host does not take it, which can
// only make the host give up its lock early.
func reportRenewal(path, session string, began time.Duration) {
	fd, err := datagramSocket()
	if err != nil {
		return
	}
	defer unix.Close(fd)
	report := append(binary.BigEndian.AppendUint64(nil, uint64(began)), session...)
	_ = unix.Sendto(fd, report, 0, &unix.SockaddrUnix{Name: path})
}

// A renewalSocket is where a host receives reports. The zero value is ready to listen.
type renewalSocket struct {
	mu sync.Mutex
	// path is empty unless fd is open.
	path   string
	fd     int
	closed bool
}

// listen opens the socket in dir unless it is open, and returns its path. Only the host's user has access to dir.
func (s *renewalSocket) listen(dir string) (string, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.path != "" || s.closed {
		return s.path, nil
	}
	fd, err := datagramSocket()
	if err != nil {
		return "", fmt.Errorf("create a socket: %w", err)
	}
	path := filepath.Join(dir, renewalSocketName)
	if err := unix.Bind(fd, &unix.SockaddrUnix{Name: path}); err != nil {
		_ = unix.Close(fd)
		return "", fmt.Errorf("listen on %s: %w", path, err)
	}
	s.path, s.fd = path, fd
	return path, nil
}

// reports yields the session and the age of each report that has arrived.
func (s *renewalSocket) reports() iter.Seq2[string, time.Duration] {
	return func(yield func(string, time.Duration) bool) {
		s.mu.Lock()
		defer s.mu.Unlock()
		var report [maxReportSize]byte
		for s.path != "" {
			n, err := unix.Read(s.fd, report[:])
			if err != nil || n <= timeSize {
				return
			}
			began := time.Duration(binary.BigEndian.Uint64(report[:]))
			now, err := sharedClock()
			if err != nil || began < 0 || began > now {
				continue // The plugin has another clock.
			}
			if !yield(string(report[timeSize:n]), now-began) {
				return
			}
		}
	}
}

func (s *renewalSocket) close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.path != "" {
		_ = unix.Close(s.fd)
	}
	s.path, s.closed = "", true
}
