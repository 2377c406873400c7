package archtest

import (
	"go/build"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

const repositoryRoot = "../../.."

// A testFunc is a test, a fuzz target or an example. Its paths are relative to the repository.
type testFunc struct{ module, file, name string }

var testDeclaration = regexp.MustCompile(`(?m)^func ((?:Test|Fuzz|Example)\w*)\(`)

// findTests returns the tests of all modules, whatever their build tags.
func findTests(t *testing.T) (tests []testFunc) {
	repository := os.DirFS(repositoryRoot)
	moduleOf := func(dir string) string {
		for ; dir != "."; dir = path.Dir(dir) {
			if _, err := fs.Stat(repository, path.Join(dir, "go.mod")); err == nil {
				break
			}
		}
		return dir
	}
	err := fs.WalkDir(repository, ".", func(file string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if file == "bin" || d.IsDir() && file != "." && strings.HasPrefix(d.Name(), ".") {
			return fs.SkipDir
		}
		if !strings.HasSuffix(file, "_test.go") {
			return nil
		}
		text, err := fs.ReadFile(repository, file)
		for _, m := range testDeclaration.FindAllStringSubmatch(string(text), -1) {
			if m[1] != "TestMain" {
				tests = append(tests, testFunc{moduleOf(path.Dir(file)), file, m[1]})
			}
		}
		return err
	})
	require.NoError(t, err)
	require.Greater(t, len(tests), 2000)
	return tests
}

// isBuiltWith reports whether the test's file is compiled with these tags on the system of CI.
func (f testFunc) isBuiltWith(tags []string) bool {
	ctx := build.Default
	ctx.GOOS, ctx.GOARCH, ctx.BuildTags = "linux", "amd64", tags
	ok, err := ctx.MatchFile(filepath.Join(repositoryRoot, path.Dir(f.file)), path.Base(f.file))
	return ok && err == nil
}
