// Command affected prints the packages whose tests `make quick` runs: those that the changes since the merge base
// of HEAD and a branch can affect, whether or not they are committed. It runs in the root of the repository.
//
//	go run ./internal/testutil/affected main
package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path"
	"slices"
	"strings"
)

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "usage: affected BRANCH")
		os.Exit(2)
	}
	if err := run(os.Args[1]); err != nil {
		fmt.Fprintln(os.Stderr, "affected:", err)
		os.Exit(1)
	}
}

func run(branch string) error {
	files, err := changedFiles(branch)
	if err != nil {
		return err
	}
	packages, err := listPackages()
	if err != nil {
		return err
	}
	selected, modules := repository{os.DirFS("."), packages}.affectedBy(files)
	for _, dir := range modules {
		fmt.Fprintf(os.Stderr, "%s has changed, but is a module of its own; see `make help` for its tests\n", dir)
	}
	for _, dir := range selected {
		fmt.Println("./" + dir)
	}
	return nil
}

// changedFiles returns the files that differ from the merge base of HEAD and branch, and the untracked ones.
func changedFiles(branch string) ([]string, error) {
	changed, err := output("git", "diff", "-z", "--name-only", "--no-renames", "--merge-base", branch, "--")
	if err != nil {
		return nil, fmt.Errorf("cannot compare with %q; set BASE to a branch or a commit: %w", branch, err)
	}
	untracked, err := output("git", "ls-files", "-z", "--others", "--exclude-standard")
	if err != nil {
		return nil, err
	}
	return strings.FieldsFunc(string(changed)+string(untracked), func(r rune) bool { return r == 0 }), nil
}

// listPackages returns the packages of the main module, by directory.
func listPackages() (map[string]pkg, error) {
	out, err := output("go", "list", "-e", "-json=ImportPath,Imports,TestImports,XTestImports,TestGoFiles,XTestGoFiles", "./...")
	if err != nil {
		return nil, err
	}
	packages := map[string]pkg{}
	for dec := json.NewDecoder(bytes.NewReader(out)); dec.More(); {
		var listed struct {
			ImportPath                         string
			Imports, TestImports, XTestImports []string
			TestGoFiles, XTestGoFiles          []string
		}
		if err := dec.Decode(&listed); err != nil {
			return nil, fmt.Errorf("reading the output of go list: %w", err)
		}
		dir := strings.TrimPrefix(listed.ImportPath, modulePrefix)
		p := pkg{imports: localDirs(listed.Imports), testImports: localDirs(slices.Concat(listed.TestImports, listed.XTestImports))}
		for _, name := range slices.Concat(listed.TestGoFiles, listed.XTestGoFiles) {
			p.testFiles = append(p.testFiles, path.Join(dir, name))
		}
		packages[dir] = p
	}
	return packages, nil
}

const modulePrefix = "github.com/chord-plugin/chord-plugin/"

// localDirs returns the directories of those imports that are in this repository.
func localDirs(imports []string) (dirs []string) {
	for _, importPath := range imports {
		if dir, ok := strings.CutPrefix(importPath, modulePrefix); ok {
			dirs = append(dirs, dir)
		}
	}
	return dirs
}

func output(name string, args ...string) ([]byte, error) {
	cmd := exec.Command(name, args...)
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("%s %s: %w", name, args[0], err)
	}
	return out, nil
}
