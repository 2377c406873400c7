//go:build unix

package plugintest

import (
	"os"
	"syscall"
)

// pauseProcess stops a child, and waits until all its threads have stopped. Until then it could still answer a call.
func pauseProcess(p *os.Process) error {
	err := p.Signal(syscall.SIGSTOP)
	if err != nil {
		return err
	}
	_, err = syscall.Wait4(p.Pid, nil, syscall.WUNTRACED, nil)
	return err
}

func resumeProcess(p *os.Process) error { return p.Signal(syscall.SIGCONT) }
