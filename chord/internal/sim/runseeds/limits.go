package main

import (
	"cmp"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// A limit is a constant of the node that a seed may shrink; see package shrink.
type limit struct {
	dir, name string
	// small lists the values that it can get, as Go expressions. They determine the type of an untyped constant.
	small string
	// group, if not empty, names the limits that must shrink together with this one.
	group string
}

var limits = []limit{
	{"chord/internal/gc", "DefaultTombstoneAge", "3e9, 12e9", "tombstones"},
	{"chord/internal/snapshot", "minTombstoneAge", "2e9, 8e9", "tombstones"},
	{dir: "chord/internal/gc", name: "passPageSize", small: "7, 40"},
	{dir: "chord/internal/gc", name: "recoveryPageSize", small: "7, 40"},
	{dir: "chord/internal/fencing", name: "pageScanLimit", small: "2, 10"},
	{dir: "chord/internal/fencing", name: "taggedBatchSize", small: "1, 3"},
	{dir: "chord/internal/kv", name: "sessionKeysPageSize", small: "1, 2"},
	{dir: "chord/internal/kv", name: "sweepPageSize", small: "2, 8"},
	{dir: "chord/internal/list", name: "maxChanges", small: "20, 100"},
	{dir: "chord/internal/membership", name: "idlePageKeys", small: "20, 40"}, // a busy copy pauses after each page
	{dir: "chord/internal/membership", name: "purgePageSize", small: "3, 20"},
	{dir: "chord/internal/repair", name: "rangeKeys", small: "8, 40"},
	{dir: "chord/internal/repair", name: "maxWritten", small: "4, 40"},
	{dir: "chord/internal/protocol/register", name: "maxBatch", small: "1, 3"},
	{dir: "chord/internal/protocol/register", name: "maxGroups", small: "1, 8"},
	{dir: "chord/internal/store", name: "DefaultCacheBytes", small: "int64(1), 64 << 10"},
	{dir: "chord/internal/store", name: "DefaultScanLimit", small: "7, 40"},
	{dir: "chord/internal/store", name: "headStepBytes", small: "200, 4000"},
	{dir: "chord/internal/store", name: "logBytes", small: "uint64(256 << 10), 2 << 20"},
	{dir: "chord/internal/store", name: "maxCachedCell", small: "1, 100"},
	{dir: "chord/internal/store", name: "rebuildBytes", small: "200, 4000"},
	{dir: "chord/internal/protocol/txn", name: "listPage", small: "1, 3"},
	{dir: "chord/internal/protocol/txn", name: "maxPartKeys", small: "1, 2"},
	{dir: "chord/internal/protocol/cut", name: "pageCells", small: "3, 20"},
	{dir: "chord/internal/protocol/feed", name: "briefPage", small: "8, 40"},
	{dir: "chord/internal/protocol/listing", name: "maxPage", small: "16, 64"},
	{dir: "chord/internal/protocol/restore", name: "pageKeys", small: "3, 20"},
	{dir: "chord/internal/protocol/tombstone", name: "MaxBatch", small: "1, 4"},
}

const shrinkImport = `; import "github.com/chord-plugin/chord-plugin/chord/internal/sim/shrink"`

// editLimits returns the edited files of the module at root, by path. The edits keep the numbers of all lines.
func editLimits(root string, limits []limit) (map[string]string, error) {
	files := map[string]string{}
	for _, l := range limits {
		paths, _ := filepath.Glob(filepath.Join(root, l.dir, "*.go")) // The pattern is well formed.
		declared := false
		for _, path := range paths {
			text, err := os.ReadFile(path)
			if err != nil {
				return nil, err
			}
			before := cmp.Or(files[path], string(text))
			if strings.HasSuffix(path, "_test.go") || !strings.Contains(before, l.name) {
				continue
			}
			after, declares, err := l.edit(before)
			if err != nil {
				return nil, fmt.Errorf("%s: %w", path, err)
			}
			files[path], declared = after, declared || declares
		}
		if !declared {
			return nil, fmt.Errorf("%s has no constant %s; adapt chord/internal/sim/runseeds/limits.go", l.dir, l.name)
		}
	}
	return files, nil
}

// edit renames the limit in the constants of a file, which thus keep their values. If the file declares the limit,
// edit adds a variable under its old name.
func (l limit) edit(text string) (edited string, declares bool, err error) {
	file, err := parser.ParseFile(token.NewFileSet(), "", text, parser.SkipObjectResolution)
	if err != nil {
		return "", false, err
	}
	var ends []token.Pos
	for _, decl := range file.Decls {
		if constants, ok := decl.(*ast.GenDecl); !ok || constants.Tok != token.CONST {
			continue
		}
		for node := range ast.Preorder(decl) {
			switch node := node.(type) {
			case *ast.ValueSpec:
				declares = declares || slices.ContainsFunc(node.Names, func(id *ast.Ident) bool { return id.Name == l.name })
			case *ast.Ident:
				if node.Name == l.name {
					ends = append(ends, node.End())
				}
			}
		}
	}
	insert := func(at token.Pos, addition string) {
		offset := at - file.FileStart
		text = text[:offset] + addition + text[offset:]
	}
	for _, end := range slices.Backward(ends) {
		insert(end, "Usual")
	}
	if !declares {
		return text, false, nil
	}
	if !strings.Contains(text, shrinkImport) {
		insert(file.Name.End(), shrinkImport)
	}
	name := filepath.Base(l.dir) + "." + l.name
	variable := fmt.Sprintf("var %s = shrink.Limit(%q, %q, %[1]sUsual, %[4]s)\n", l.name, cmp.Or(l.group, name), name, l.small)
	return text + variable, true, nil
}
