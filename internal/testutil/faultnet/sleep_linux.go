package faultnet

import (
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// sleepUntil blocks until t. It waits on a timerfd, because the runtime's timers wake an idle process up to
// a millisecond late, which would triple a delay of half a millisecond.
func sleepUntil(t time.Time) {
	if time.Until(t) <= 0 {
		return
	}
	if fd, err := unix.TimerfdCreate(unix.CLOCK_MONOTONIC, unix.TFD_NONBLOCK|unix.TFD_CLOEXEC); err == nil {
		timer := os.NewFile(uintptr(fd), "timerfd")
		defer timer.Close()
		left := max(time.Until(t), 1) // zero would disarm the timer
		if unix.TimerfdSettime(fd, 0, &unix.ItimerSpec{Value: unix.NsecToTimespec(int64(left))}, nil) == nil {
			var expirations [8]byte
			_, _ = timer.Read(expirations[:]) // the sleep below covers a failure
		}
	}
	time.Sleep(time.Until(t))
}
