package archtest

import (
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestEveryTestHasATarget checks that `make release-check`, which includes `make ci`, runs each test at its full size.
func TestEveryTestHasATarget(t *testing.T) {
	ci, all := checksOf(t, "ci"), checksOf(t, "release-check")
	require.Subset(t, ci, []string{"test", "lint"})
	require.Subset(t, all, ci)

	commands, tests := testCommandsOf(t, all...), findTests(t)
	for _, test := range tests {
		runsIt := func(c testCommand) bool { return !c.short && c.runs(test) }
		if !slices.ContainsFunc(commands, runsIt) {
			t.Errorf("%s: no check runs %s; add it to a target of CI or RELEASE_ONLY in the Makefile", test.file, test.name)
		}
	}
	for _, c := range commands {
		for _, pattern := range slices.Concat(c.run, c.skip) {
			matches := func(test testFunc) bool { return c.builds(test) && pattern.name.MatchString(test.name) }
			if !slices.ContainsFunc(tests, matches) {
				t.Errorf("the pattern %s of the Makefile or .ci/slow-tests matches no test", pattern.name)
			}
		}
	}
}

// The tests of chord and of the commands cover the packages below these directories, except the protocols.
var (
	coveredFromAbove = regexp.MustCompile(`^(?:chord|agent|agent/command)/internal/`)
	protocolPackage  = regexp.MustCompile(`^chord/internal/protocol/`)
)

func TestMakeTestCoversTheShippedPackages(t *testing.T) {
	commands, tests := testCommandsOf(t, "test"), findTests(t)
	shipped := goList(t, ".", "-deps", "./cmd/chord-plugin", "./backend/...", "./plugin/...")
	covered := map[string]bool{}
	for _, test := range tests {
		dir := path.Dir(test.file)
		isComponent := coveredFromAbove.MatchString(dir) && !protocolPackage.MatchString(dir)
		if slices.Contains(shipped, module+"/"+dir) && !isComponent {
			covered[dir] = covered[dir] || slices.ContainsFunc(commands, func(c testCommand) bool { return c.runs(test) })
		}
	}
	require.Greater(t, len(covered), 50)
	for dir, ok := range covered {
		if !ok {
			t.Errorf("make test runs no test of %s", dir)
		}
	}
}

var documentedTarget = regexp.MustCompile("(?m)(?:`|^ *)make ([a-z][a-z0-9-]*)(?:[` ]|$)")

func TestDocumentedTargetsDoSomething(t *testing.T) {
	pages, err := filepath.Glob(repositoryRoot + "/docs/*.md")
	require.NoError(t, err)
	var targets []string
	for _, page := range append(pages, repositoryRoot+"/README.md", repositoryRoot+"/CONTRIBUTING.md") {
		text, err := os.ReadFile(page)
		require.NoError(t, err)
		for _, m := range documentedTarget.FindAllStringSubmatch(string(text), -1) {
			targets = append(targets, m[1])
		}
	}
	slices.Sort(targets)
	require.Contains(t, targets, "bench-peers")
	// make does nothing for a target that it has just made as a prerequisite of another.
	targets = slices.DeleteFunc(slices.Compact(targets), func(target string) bool { return target == "build" })
	for _, words := range dryRun(t, targets...) {
		require.NotContains(t, strings.Join(words, " "), "Nothing to be done")
	}
}

// dryRun returns the commands that make would run, as words.
func dryRun(t *testing.T, targets ...string) (commands [][]string) {
	t.Helper()
	// Go repeats a test only if a file has changed that the test itself has looked at.
	for _, file := range []string{"Makefile", ".ci/release.mk", ".ci/slow-tests"} {
		require.FileExists(t, filepath.Join(repositoryRoot, file))
	}
	var stderr strings.Builder
	cmd := exec.CommandContext(t.Context(), "make", append([]string{"-n"}, targets...)...)
	cmd.Dir, cmd.Stderr = repositoryRoot, &stderr
	cmd.Env = append(os.Environ(), "MAKEFLAGS=", "GOFLAGS=", "INTEGRATION_BINARY=", "GOOS=linux", "LC_ALL=C")
	out, err := cmd.Output()
	require.NoError(t, err, "%s", &stderr)
	for line := range strings.Lines(string(out)) {
		words := shellWord.FindAllString(line, -1)
		for i, word := range words {
			words[i] = strings.Trim(word, "'")
		}
		commands = append(commands, words)
	}
	return commands
}

var shellWord = regexp.MustCompile(`'[^']*'|\S+`)

// valueOf returns the word after a flag, or "".
func valueOf(words []string, flag string) string {
	if i := slices.Index(words, flag); i >= 0 && i+1 < len(words) {
		return words[i+1]
	}
	return ""
}

// checksOf returns the targets that a suite passes to runchecks. Those of the foreground follow the last flag.
func checksOf(t *testing.T, suite string) []string {
	for _, words := range dryRun(t, suite) {
		if len(words) > 0 && words[0] == "bin/runchecks" {
			foreground := words[slices.Index(words, "-timeout")+2:]
			return slices.Concat(foreground, strings.Fields(valueOf(words, "-background")))
		}
	}
	t.Fatalf("make %s does not call runchecks", suite)
	return nil
}

// A testCommand is a call of go test.
type testCommand struct {
	module         string
	packages, tags []string
	run, skip      []testPattern
	short          bool
}

func testCommandsOf(t *testing.T, targets ...string) (commands []testCommand) {
	for _, words := range dryRun(t, targets...) {
		if slices.Contains(words, "./chord/internal/sim/runseeds") {
			commands = append(commands, callOfRunseeds(words))
		}
		dir := valueOf(words, "-C")
		if valueOf(words, dir) != "test" || slices.Contains(words, "-fuzz") {
			continue
		}
		commands = append(commands, testCommand{
			module:   dir,
			packages: slices.DeleteFunc(slices.Clone(words[slices.Index(words, "test"):]), func(w string) bool { return w[0] != '.' }),
			tags:     strings.Split(valueOf(words, "-tags"), ","),
			run:      parsePatterns(valueOf(words, "-run")),
			skip:     parsePatterns(valueOf(words, "-skip")),
			short:    slices.Contains(words, "-short"),
		})
	}
	return commands
}

// callOfRunseeds returns the tests that only runseeds runs with these arguments.
func callOfRunseeds(words []string) testCommand {
	switch {
	case valueOf(words, "-sim") != "hosts":
		return testCommand{module: ".", packages: []string{simulation}, tags: []string{"nodesim"}}
	case valueOf(words, "-rules") == "all":
		return testCommand{module: ".", packages: []string{"internal/host/pgsocket"}, tags: []string{"mutation"}, run: parsePatterns("^TestMutations$")}
	}
	return testCommand{}
}

// builds reports whether a test is in one of the command's test binaries.
func (c testCommand) builds(test testFunc) bool {
	names := func(pattern string) bool {
		return pattern == "./..." || path.Join(c.module, pattern) == path.Dir(test.file)
	}
	return c.module == test.module && slices.ContainsFunc(c.packages, names) && test.isBuiltWith(c.tags)
}

// runs reports whether the command runs a test with all its subtests.
func (c testCommand) runs(test testFunc) bool {
	selects := func(p testPattern) bool { return p.name.MatchString(test.name) && !p.hasSubtest }
	skips := func(p testPattern) bool { return p.name.MatchString(test.name) }
	selected := len(c.run) == 0 || slices.ContainsFunc(c.run, selects)
	return c.builds(test) && selected && !slices.ContainsFunc(c.skip, skips)
}

// A testPattern is one alternative of the flag -run or -skip.
type testPattern struct {
	name       *regexp.Regexp
	hasSubtest bool
}

// alternative matches up to the next bar that is not in parentheses.
var alternative = regexp.MustCompile(`(\([^)]*\)|[^|])+`)

func parsePatterns(flag string) (patterns []testPattern) {
	for _, text := range alternative.FindAllString(flag, -1) {
		name, _, hasSubtest := strings.Cut(text, "/")
		patterns = append(patterns, testPattern{regexp.MustCompile(name), hasSubtest})
	}
	return patterns
}
