package command

import (
	"errors"
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/chord-plugin/chord-plugin/internal/format/pki"
	harness "github.com/chord-plugin/chord-plugin/internal/harness/process"
)

// TestScript runs the scripts in testdata/script, with these commands in addition to testscript's own:
//
//	exits CODE PROGRAM ARGS...     run the program and check its exit code
//	until PATTERN PROGRAM ARGS...  rerun the program until its output matches
//	ports NAME...                  set variables to free ports on loopback
//	allbytes FILE                  write a file that contains every byte value
//	certificates DIR               write ca.pem, cert.pem and key.pem for 127.0.0.1
func TestScript(t *testing.T) { testscript.Run(t, scriptParams("testdata/script")) }

func scriptParams(dir string) testscript.Params {
	return testscript.Params{
		Dir:                dir,
		RequireUniqueNames: true,
		Setup: func(e *testscript.Env) error {
			// With -race, each command would otherwise sleep for a second on exit.
			e.Setenv("GORACE", "atexit_sleep_ms=0")
			return nil
		},
		Cmds: map[string]func(*testscript.TestScript, bool, []string){
			"exits": exits, "until": until, "ports": ports, "allbytes": allBytes, "certificates": writeCertificates,
		},
	}
}

func exits(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 2 {
		ts.Fatalf("usage: exits CODE PROGRAM ARGS...")
	}
	want, err := strconv.Atoi(args[0])
	ts.Check(err)
	got := 0
	if err := ts.Exec(args[1], args[2:]...); err != nil {
		var exit *exec.ExitError
		if !errors.As(err, &exit) {
			ts.Fatalf("%v", err)
		}
		got = exit.ExitCode()
	}
	if got != want {
		ts.Fatalf("exit code %d, want %d", got, want)
	}
}

const (
	untilDeadline = 30 * time.Second
	untilPause    = 50 * time.Millisecond
)

func until(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 2 {
		ts.Fatalf("usage: until PATTERN PROGRAM ARGS...")
	}
	pattern, err := regexp.Compile("(?m)" + args[0])
	ts.Check(err)
	again := time.NewTicker(untilPause)
	defer again.Stop()
	deadline := time.After(untilDeadline)
	for {
		_ = ts.Exec(args[1], args[2:]...) // only the output matters
		if pattern.MatchString(ts.ReadFile("stdout")) || pattern.MatchString(ts.ReadFile("stderr")) {
			return
		}
		select {
		case <-again.C:
		case <-deadline:
			ts.Fatalf("%s was not printed within %v", args[0], untilDeadline)
		}
	}
}

// failer is a test or a script.
type failer interface {
	Fatalf(format string, args ...any)
}

func ports(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) == 0 {
		ts.Fatalf("usage: ports NAME...")
	}
	for _, name := range args {
		ts.Setenv(name, freePort(ts))
	}
}

func freePort(ts failer) string {
	addr, err := harness.FreeAddr()
	if err != nil {
		ts.Fatalf("%v", err)
	}
	_, port, _ := strings.Cut(addr, ":")
	return port
}

func allBytes(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 1 {
		ts.Fatalf("usage: allbytes FILE")
	}
	var b strings.Builder
	for i := range 256 {
		b.WriteByte(byte(i))
	}
	ts.Check(os.WriteFile(ts.MkAbs(args[0]), []byte(b.String()), 0o600))
}

func writeCertificates(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 1 {
		ts.Fatalf("usage: certificates DIR")
	}
	ts.Check(pki.Write(ts.MkAbs(args[0])))
}
