package deadman

import (
	"os"
	"os/exec"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

const scriptVariable = "DEADMAN_TEST_SCRIPT"

// scripts run in a process of their own, which exits with 0 if it survives them.
var scripts = map[string]func(*Timer){
	"stopped process": func(t *Timer) {
		t.Reset(200 * time.Millisecond)
		_ = syscall.Kill(os.Getpid(), syscall.SIGSTOP)
		time.Sleep(time.Minute)
	},
	"overdue": func(t *Timer) {
		t.Reset(-time.Second)
		time.Sleep(time.Minute)
	},
	"stopped timer": func(t *Timer) {
		t.Reset(time.Second)
		t.Stop()
		time.Sleep(1200 * time.Millisecond)
	},
	"reset timer": func(t *Timer) {
		t.Reset(time.Second)
		t.Reset(time.Hour)
		time.Sleep(1200 * time.Millisecond)
	},
}

func TestMain(m *testing.M) {
	script := scripts[os.Getenv(scriptVariable)]
	if script == nil {
		os.Exit(m.Run())
	}
	timer, err := New()
	if err != nil {
		panic(err)
	}
	script(timer)
}

func TestTimerKillsOnlyWhenItFires(t *testing.T) {
	for script, want := range map[string]string{
		"stopped process": "signal: killed", "overdue": "signal: killed",
		"stopped timer": "exit status 0", "reset timer": "exit status 0",
	} {
		t.Run(script, func(t *testing.T) {
			t.Parallel()
			cmd := exec.Command(os.Args[0])
			cmd.Env = append(os.Environ(), scriptVariable+"="+script)
			out, _ := cmd.CombinedOutput() // The state has the result.
			require.Equal(t, want, cmd.ProcessState.String(), "%s", out)
		})
	}
}
