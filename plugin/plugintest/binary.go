package plugintest

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync"
)

const module = "github.com/chord-plugin/chord-plugin"

// builtBinary returns the path of a binary of the version of chord-plugin that the module under test requires.
var builtBinary = sync.OnceValues(func() (string, error) {
	dir, err := runGo(exec.Command("go", "list", "-m", "-f", "{{.Dir}}", module))
	if err != nil {
		return "", err
	}
	if dir == "" {
		return "", errors.New("the sources of " + module + " are vendored, and do not include the binary's")
	}
	// "go run" keeps the binary in the build cache, and -exec makes it print the path. The run that links the binary
	// prints the path of a temporary copy instead.
	for range 2 {
		// The build runs in the module's own directory, so that the module under test needs none of its dependencies.
		run := exec.Command("go", "-C", dir, "run", "-exec", "echo", "./cmd/chord-plugin")
		run.Env = append(os.Environ(), "GOWORK=off")
		path, err := runGo(run)
		if err != nil {
			return "", err
		}
		if _, err := os.Stat(path); err == nil {
			return path, nil
		}
	}
	return "", errors.New("the go command does not keep the binary in its build cache")
})

// runGo runs the go command, and returns its output.
func runGo(cmd *exec.Cmd) (string, error) {
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%v: %w\n%s", cmd, err, &stderr)
	}
	return strings.TrimSpace(string(out)), nil
}
