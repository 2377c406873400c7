package archtest

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// vague lists file names that are forbidden because they do not describe the contents.
var vague = []string{"util.go", "utils.go", "types.go", "helpers.go", "common.go", "misc.go"}

// unfinished matches the markers of unfinished work. The pattern is concatenated so that it does not match
// this file.
var unfinished = regexp.MustCompile(`\b(TO` + `DO|FIX` + `ME|XX` + `X)\b`)

var sleeping = regexp.MustCompile(`\btime\.` + `Sleep\(|\bt\.` + `Skip`)

func TestFiles(t *testing.T) {
	seen := 0
	err := filepath.WalkDir("../../..", func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		name := d.Name()
		if d.IsDir() && (name == "bin" || strings.HasPrefix(name, ".") && name != ".." && name != ".") {
			return filepath.SkipDir
		}
		if !strings.HasSuffix(name, ".go") || strings.HasSuffix(name, ".pb.go") {
			return nil
		}
		seen++
		text, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		path = strings.TrimPrefix(path, "../../../")
		if slices.Contains(vague, name) {
			t.Errorf("%s: the file name is too vague", path)
		}
		if m := unfinished.Find(text); m != nil {
			t.Errorf("%s: left unfinished (%s)", path, m)
		}
		if m := sleeping.Find(text); m != nil && strings.HasSuffix(name, "_test.go") && !strings.HasPrefix(path, "integration/") && !strings.HasPrefix(path, simulation) {
			t.Errorf("%s: %s in a test", path, m)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	if seen < 50 {
		t.Fatalf("only %d files were checked", seen)
	}
}
