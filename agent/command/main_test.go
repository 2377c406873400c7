package command

import (
	"fmt"
	"os"
	"os/signal"
	"syscall"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"
	"go.uber.org/goleak"
)

// TestMain makes the test binary act as chord-plugin when it is invoked under that name, for the scripts
// and for plugin.Open.
func TestMain(m *testing.M) {
	version = "1.2.3-dev"
	testscript.Main(leakChecker{m}, map[string]func(){"chord-plugin": func() { runProcess(os.Args[1:], &streams{}) }})
}

// leakChecker fails the run if the tests leak goroutines.
type leakChecker struct{ *testing.M }

func (m leakChecker) Run() int {
	if signal.Ignored(syscall.SIGHUP) { // under nohup, child processes would inherit the ignored signal
		signal.Notify(make(chan os.Signal, 1), syscall.SIGHUP)
	}
	code := m.M.Run()
	if code == 0 {
		if err := goleak.Find(); err != nil {
			fmt.Fprintf(os.Stderr, "leaked goroutines: %v\n", err)
			return 1
		}
	}
	return code
}
