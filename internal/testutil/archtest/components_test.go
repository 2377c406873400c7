package archtest

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

const (
	componentDir = "chord/internal/"
	// fixture is not a component. Only tests import it.
	fixture = componentDir + "ringtest"
	// protocols holds the pure packages that the components drive.
	protocols = componentDir + "protocol/"
	// simulators holds the simulations of the node and of its protocols.
	simulators = componentDir + "sim/"
	// simulation has only tests, which run whole nodes, and their checks.
	simulation = simulators + "nodesim"
	// barriers is not a component either. It only names rules.
	barriers = componentDir + "barrier"
	// store lies below the components, and salvage reads its directories without them.
	store, salvage = componentDir + "store", componentDir + "salvage"
)

// A component is a package in componentDir and the struct that holds its state.
type component struct{ name, typ string }

// components lists the parts of chord.Node from the bottom up.
var components = []component{
	{"core", "Core"}, {"replica", "Replica"}, {"list", "Lister"}, {"fencing", "Fencer"},
	{"repair", "Repairer"}, {"kv", "Service"}, {"feed", "Feed"}, {"watch", "Watcher"}, {"gc", "Collector"},
	{"membership", "Reconfigurer"}, {"bootstrap", "Bootstrapper"}, {"health", "Monitor"}, {"snapshot", "Snapshotter"},
	{"standbyread", "Relay"},
}

// belowComponents are the packages of this module that any component may import. An entry that ends with a
// slash stands for all packages below it. Package chord is absent, so no component can hold a *chord.Node.
var belowComponents = []string{
	"backend", "backend/ringadmin", "internal/extension", "chord/ring", store,
	"gossip", "mesh", "internal/base/", "internal/format/verdict", "internal/backup/increment", "internal/backup/snapfile", "internal/backup/standby", "internal/host/hostkeys",
	"internal/host/receipt", "internal/admission", "internal/popping", "internal/problem", protocols, barriers,
}

func layerOf(path string) int {
	return slices.IndexFunc(components, func(c component) bool { return componentDir+c.name == path })
}

func TestComponentsImportOnlyLowerLayers(t *testing.T) {
	seen := 0
	for path, p := range packages(t) {
		require.NotContains(t, p.Imports, module+"/"+fixture, "%s: only tests may import the fixture", path)
		if !strings.HasPrefix(path, componentDir) || isAmong(path, []string{fixture, barriers, protocols, simulators, store, salvage}) {
			continue
		}
		seen++
		layer := layerOf(path)
		require.GreaterOrEqual(t, layer, 0, "%s is not listed in components; add it above everything that it uses", path)
		for _, imp := range p.Imports {
			dep, isOurs := strings.CutPrefix(imp, module+"/")
			if l := layerOf(dep); isOurs && !isAmong(dep, belowComponents) && (l < 0 || l > layer) {
				t.Errorf("%s imports %s, which is not below it; use a hook, or move the shared code down", path, dep)
			}
		}
	}
	require.Equal(t, len(components), seen)
}

// TestComponentsUseInterfaces checks that a component never names the struct of another one, except the
// core's. It declares an interface with the methods that it needs.
func TestComponentsUseInterfaces(t *testing.T) {
	for _, c := range components {
		for name, file := range parseDir(t, componentDir+c.name) {
			ast.Inspect(file, func(n ast.Node) bool {
				sel, ok := n.(*ast.SelectorExpr)
				if ok && slices.Contains(components[1:], component{types.ExprString(sel.X), sel.Sel.Name}) {
					t.Errorf("%s names %s; declare an interface for the methods that %s needs", name, types.ExprString(sel), c.name)
				}
				return true
			})
		}
	}
}

// TestNodeIsOnlyWiring checks that chord.Node holds its configuration, its components, and no other state.
func TestNodeIsOnlyWiring(t *testing.T) {
	want := []string{"Config"}
	for _, c := range components {
		want = append(want, "*"+c.name+"."+c.typ)
	}
	var got []string
	for _, file := range parseDir(t, "chord") {
		ast.Inspect(file, func(n ast.Node) bool {
			if spec, ok := n.(*ast.TypeSpec); ok && spec.Name.Name == "Node" {
				for _, field := range spec.Type.(*ast.StructType).Fields.List {
					got = append(got, types.ExprString(field.Type))
				}
			}
			return true
		})
	}
	require.Equal(t, want, got, "new state belongs in a component")
}

// parseDir parses the Go files of a directory of the module, without its tests.
func parseDir(t *testing.T, dir string) map[string]*ast.File {
	t.Helper()
	names, err := filepath.Glob(filepath.Join("../../..", dir, "*.go"))
	require.NoError(t, err)
	files := map[string]*ast.File{}
	for _, name := range names {
		if !strings.HasSuffix(name, "_test.go") {
			file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.SkipObjectResolution)
			require.NoError(t, err)
			files[dir+"/"+filepath.Base(name)] = file
		}
	}
	require.NotEmpty(t, files, dir)
	return files
}
