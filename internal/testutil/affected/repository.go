package main

import (
	"bytes"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strings"
)

// pkg is a package of the main module. All paths are relative to the root of the repository.
type pkg struct{ imports, testImports, testFiles []string }

// repository holds the files of a checkout, and the packages of its main module by directory.
type repository struct {
	files    fs.FS
	packages map[string]pkg
}

// The tests of these packages read all Go files, and all Markdown files.
const (
	checksCode  = "internal/testutil/archtest"
	checksPages = "docs"
)

// affectedBy returns the packages whose tests depend on any of the changed files. It also returns the other modules
// that have changed. Both are sorted.
func (r repository) affectedBy(changed []string) (packages, modules []string) {
	selected, changedCode, otherModules := map[string]bool{}, map[string]bool{}, map[string]bool{}
	for _, file := range changed {
		if file == "go.mod" || file == "go.sum" {
			return slices.Sorted(maps.Keys(r.packages)), nil
		}
		switch path.Ext(file) {
		case ".go":
			selected[checksCode] = true
		case ".md":
			selected[checksPages] = true
			for _, dir := range r.readersOf(file) {
				selected[dir] = true
			}
			continue
		}
		switch dir, isModule := r.ownerOf(file); {
		case dir == ".":
		case isModule:
			otherModules[dir] = true
		case strings.HasSuffix(file, "_test.go"), strings.Contains(file, "/testdata/"):
			selected[dir] = true
		default:
			changedCode[dir] = true
		}
	}
	r.addImporters(changedCode)
	for dir, p := range r.packages {
		used := slices.Concat([]string{dir}, p.testImports, p.programs(dir))
		if slices.ContainsFunc(used, func(dir string) bool { return changedCode[dir] }) {
			selected[dir] = true
		}
	}
	return slices.Sorted(maps.Keys(selected)), slices.Sorted(maps.Keys(otherModules))
}

// ownerOf returns the innermost package or nested module that contains a file, or ".".
func (r repository) ownerOf(file string) (dir string, isModule bool) {
	for dir = path.Dir(file); dir != "."; dir = path.Dir(dir) {
		if _, ok := r.packages[dir]; ok {
			return dir, false
		}
		if _, err := fs.Stat(r.files, path.Join(dir, "go.mod")); err == nil {
			return dir, true
		}
	}
	return dir, false
}

// readersOf returns the packages whose tests name a page, since some compare it with the code.
func (r repository) readersOf(page string) (dirs []string) {
	namesPage := func(file string) bool {
		text, err := fs.ReadFile(r.files, file)
		return err != nil || bytes.Contains(text, []byte(path.Base(page))) // go test will report the error
	}
	for dir, p := range r.packages {
		if slices.ContainsFunc(p.testFiles, namesPage) {
			dirs = append(dirs, dir)
		}
	}
	return dirs
}

// addImporters adds the packages that import any in the set, directly or not.
func (r repository) addImporters(set map[string]bool) {
	for grown := true; grown; {
		grown = false
		for dir, p := range r.packages {
			if !set[dir] && slices.ContainsFunc(p.imports, func(dir string) bool { return set[dir] }) {
				set[dir], grown = true, true
			}
		}
	}
}

// programs returns the commands that the tests of the package in dir build and run, without importing them.
func (p pkg) programs(dir string) []string {
	switch {
	case !slices.Contains(p.testImports, "internal/testutil/testbinary"):
		return nil
	case dir == "plugin":
		return []string{"plugin/internal/testplugin"}
	}
	return []string{"cmd/chord-plugin"}
}
