package main

import (
	"context"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// Each check adds its name to the file bin/ran. The one that hangs has a child, which holds the pipe bin/pipe open.
const makefile = `
first second third:
	@echo $@ >>bin/ran
broken:
	@echo $@ >>bin/ran; test -e bin/fixed || { echo '--- FAIL: TestBroken'; exit 1; }
hung:
	@sleep 1000 >bin/pipe & wait
editing:
	@echo >>Makefile
committing:
	@git commit -q --allow-empty -m other
`

// A checkout is a Git repository with the Makefile above.
type checkout struct {
	t    *testing.T
	root string
	out  strings.Builder
}

func newCheckout(t *testing.T) *checkout {
	t.Setenv("GIT_CONFIG_GLOBAL", os.DevNull)
	c := &checkout{t: t, root: t.TempDir()}
	require.NoError(t, os.WriteFile(filepath.Join(c.root, "Makefile"), []byte(makefile), 0o644))
	c.shell(`mkdir bin; mkfifo bin/pipe; echo bin >.gitignore
		git init -q; git config user.name test; git config user.email test@example.invalid
		git add -A; git commit -q -m test`)
	return c
}

func (c *checkout) shell(script string) string {
	cmd := exec.Command("sh", "-ec", script)
	cmd.Dir = c.root
	out, err := cmd.CombinedOutput()
	require.NoError(c.t, err, "%s", out)
	return strings.TrimSpace(string(out))
}

func (c *checkout) suite(foreground, background string) *suite {
	return &suite{
		root:       c.root,
		dir:        filepath.Join(c.root, "bin/results"),
		commit:     c.shell("git rev-parse HEAD"),
		timeout:    time.Hour,
		foreground: strings.Fields(foreground),
		background: strings.Fields(background),
		out:        &c.out,
	}
}

func (c *checkout) ran() []string   { return strings.Fields(c.shell("cat bin/ran")) }
func (c *checkout) verdict() string { return filepath.Join(c.root, "bin/results", verdictFile) }

func TestFailureIsReportedAndOnlyItIsRepeated(t *testing.T) {
	for name, lanes := range map[string][2]string{
		"foreground": {"first broken second", "third"},
		"background": {"first second", "broken third"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Setenv("MAKEFLAGS", "i")
			c := newCheckout(t)
			require.ErrorContains(t, c.suite(lanes[0], lanes[1]).run(t.Context()), "have not passed: broken.")
			require.ElementsMatch(t, []string{"first", "broken", "second", "third"}, c.ran())
			require.Regexp(t, `(?s)TestBroken.*TestBroken.*FAILED +broken.*FAILED +total`, c.out.String())
			require.NoFileExists(t, c.verdict())

			c.shell("rm bin/ran; touch bin/fixed")
			require.NoError(t, c.suite(lanes[0], lanes[1]).run(t.Context()))
			require.Equal(t, []string{"broken"}, c.ran())
			require.FileExists(t, c.verdict())
		})
	}
}

func TestUnknownCheckFails(t *testing.T) {
	c := newCheckout(t)
	require.ErrorContains(t, c.suite("first misspelled", "").run(t.Context()), "have not passed: misspelled.")
}

func TestHungCheckFails(t *testing.T) {
	c := newCheckout(t)
	s := c.suite("hung", "")
	s.timeout = 100 * time.Millisecond
	require.ErrorContains(t, s.run(t.Context()), "have not passed: hung.")
	require.Regexp(t, `TIMED OUT +hung`, c.out.String())
	require.NoFileExists(t, c.verdict())
}

func TestInterruptionEndsAllProcessesAndFails(t *testing.T) {
	c := newCheckout(t)
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	s := c.suite("first hung second", "")
	ended := make(chan error, 1)
	go func() { ended <- s.run(ctx) }()

	// Opening the pipe waits for the check's child, and reading it waits for the end of that child.
	pipe, err := os.Open(filepath.Join(c.root, "bin/pipe"))
	require.NoError(t, err)
	defer pipe.Close()
	interrupt()
	_, err = io.ReadAll(pipe)
	require.NoError(t, err)

	require.ErrorContains(t, <-ended, "have not passed: hung, second.")
	require.Regexp(t, `(?s)INTERRUPTED +hung.*NOT RUN +second`, c.out.String())
	require.NoFileExists(t, c.verdict())
}

func TestOnlyAnUnchangedCommitPasses(t *testing.T) {
	for target, want := range map[string]string{"editing": "uncommitted changes", "committing": "moved to another commit"} {
		t.Run(target, func(t *testing.T) {
			c := newCheckout(t)
			s := c.suite("first "+target+" second", "")
			require.ErrorContains(t, s.run(t.Context()), want)
			require.NoFileExists(t, filepath.Join(s.dir, target+".passed"))

			require.ErrorContains(t, s.run(t.Context()), want)
			require.Equal(t, []string{"first"}, c.ran())
			require.NoFileExists(t, c.verdict())
		})
	}
}
