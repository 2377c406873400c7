//go:build unix

package plugin

import (
	"os"

	"golang.org/x/sys/unix"
)

// watchLifeline returns a channel that is closed when nobody can read the pipe or socket output any longer.
//
// A plugin's standard output is its lifeline. The kernel closes the host's end when the host exits or executes another
// program. The gRPC connection would not do: it does not exist at first, and other languages close it while it is idle.
//
// The goroutine lasts as long as the process. It also keeps the garbage collector from closing output, which go-plugin
// removes from os.Stdout.
func watchLifeline(output *os.File) <-chan struct{} {
	gone := make(chan struct{})
	go func() {
		conn, err := output.SyscallConn()
		if err == nil {
			_ = conn.Control(awaitHangUp) // It fails only if output is closed, and then there is no host either.
		}
		close(gone)
	}()
	return gone
}

func awaitHangUp(fd uintptr) {
	polled := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLHUP}} // macOS reports nothing unless it is asked for an event.
	for polled[0].Revents == 0 {
		_, _ = unix.Poll(polled, -1) // Its errors, such as an interruption by a signal, are temporary.
	}
}
