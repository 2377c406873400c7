package deadman

import (
	"errors"
	"os"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// A Timer is a POSIX timer that sends SIGKILL. It counts the time for which the machine is suspended, and lasts as long
// as the process.
type Timer struct{ id int32 }

// sigevent is the struct of that name in the kernel's interface, which has 64 bytes.
type sigevent struct {
	_      uintptr // the value for a signal handler
	signal int32
	_      [14]int32 // The first is SIGEV_SIGNAL, which is 0.
}

// New returns a Timer that is not running, or the reason why the process cannot have one.
func New() (*Timer, error) {
	if os.Getpid() == 1 {
		return nil, errors.New("the kernel does not kill process 1 for its own timer")
	}
	t, event := &Timer{}, &sigevent{signal: int32(unix.SIGKILL)}
	_, _, errno := unix.Syscall(unix.SYS_TIMER_CREATE, unix.CLOCK_BOOTTIME, uintptr(unsafe.Pointer(event)), uintptr(unsafe.Pointer(&t.id)))
	if errno != 0 {
		return nil, os.NewSyscallError("timer_create", errno)
	}
	return t, nil
}

// Reset moves the end of the process to d from now.
func (t *Timer) Reset(d time.Duration) { t.set(max(d, time.Nanosecond)) }

// Stop lets the process live until the next Reset.
func (t *Timer) Stop() { t.set(0) }

func (t *Timer) set(d time.Duration) {
	spec := &unix.ItimerSpec{Value: unix.NsecToTimespec(int64(d))}
	// The call fails only with an invalid argument.
	_, _, _ = unix.Syscall6(unix.SYS_TIMER_SETTIME, uintptr(t.id), 0, uintptr(unsafe.Pointer(spec)), 0, 0, 0)
}
