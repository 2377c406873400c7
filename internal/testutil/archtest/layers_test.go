package archtest

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// layers shows the top-level folders. Outside its tests, a package may import its own folder and the rows below it. Only the folders of
// the first row may also import each other. Three spaces separate the folders of a row from its description.
const layers = `
    cmd  integration  bench  examples  docs   programs, and tests of the whole product
    agent                                     settings, commands, installation, web UI
    chord                                     the node, its protocols and their simulators
    plugin  httpapi  gossip  mesh             connections to hosts, clients and peers
    internal                                  base, format, host, backup, migrate, testutil
    backend                                   the contract, its implementations and adapters
`

// upward lists the imports against the diagram. Released packages cannot move, so their paths force these. An entry
// that ends with a slash stands for all packages below it.
var upward = []struct{ from, to []string }{
	{[]string{"backend", "backend/"}, []string{"internal/"}},
	{[]string{"backend/hosting"}, []string{"plugin", "agent"}},
	{[]string{"gossip", "mesh"}, []string{"chord/ring"}},
}

// foundations lists packages that others build on, and all that they may import of this module. The layers alone
// would allow them much more.
var foundations = []struct{ packages, imports []string }{
	{[]string{"backend", "backend/backendtest", "backend/locking", "backend/memory", "backend/opentx"}, []string{"backend", "internal/base/"}},
	{[]string{"gossip", "mesh"}, []string{"chord/ring", "internal/base/"}},
	{[]string{"chord/store"}, []string{"chord/register", "chord/ring", "internal/base/", barriers}},
}

// onlyInTheProgram lists the packages that no host links, with the libraries that they need.
var onlyInTheProgram = []string{"agent/command", "internal/backup/s3", "internal/host/pgsocket"}

// rowOf returns a package's top-level folder, and its row in layers, counted from the top.
func rowOf(t *testing.T, path string) (folder string, row int) {
	t.Helper()
	folder, _, _ = strings.Cut(path, "/")
	for row, line := range strings.Split(strings.TrimSpace(layers), "\n") {
		folders, _, _ := strings.Cut(strings.TrimSpace(line), "   ")
		if slices.Contains(strings.Fields(folders), folder) {
			return folder, row
		}
	}
	t.Fatalf("the folder %s is in no layer; see CONTRIBUTING.md for where %s belongs", folder, path)
	return "", 0
}

func isUpwardException(path, dep string) bool {
	for _, exception := range upward {
		if isAmong(path, exception.from) && isAmong(dep, exception.to) {
			return true
		}
	}
	return false
}

func TestImportsFollowTheLayers(t *testing.T) {
	for path, p := range packages(t) {
		folder, row := rowOf(t, path)
		for _, imp := range p.Imports {
			dep, isOurs := strings.CutPrefix(imp, module+"/")
			if !isOurs || row == 0 {
				continue
			}
			depFolder, depRow := rowOf(t, dep)
			if depFolder != folder && depRow <= row && !isUpwardException(path, dep) {
				t.Errorf("%s imports %s, which is not below it:%s", path, dep, layers)
			}
		}
	}
}

func TestFoundationsImportLittle(t *testing.T) {
	pkgs := packages(t)
	for _, rule := range foundations {
		for _, path := range rule.packages {
			require.Contains(t, pkgs, path)
			for _, imp := range pkgs[path].Imports {
				if dep, isOurs := strings.CutPrefix(imp, module+"/"); isOurs && !isAmong(dep, rule.imports) {
					t.Errorf("%s imports %s; it may import %v", path, dep, rule.imports)
				}
			}
		}
	}
}

func TestContributingShowsTheLayers(t *testing.T) {
	text, err := os.ReadFile(repositoryRoot + "/CONTRIBUTING.md")
	require.NoError(t, err)
	require.Contains(t, string(text), layers)
}

func TestHostsLinkNothingThatOnlyTheProgramNeeds(t *testing.T) {
	linked := goList(t, ".", "-deps", "./agent", "./backend/...", "./chord", "./httpapi", "./plugin/...")
	if *allModules {
		linked = slices.Concat(linked, goList(t, "backend/vault", "-deps", "."), goList(t, "backend/openbao", "-deps", "."))
	}
	inProgram := goList(t, ".", "-deps", "./cmd/chord-plugin")
	for _, path := range onlyInTheProgram {
		require.Contains(t, inProgram, module+"/"+path)
		require.NotContains(t, linked, module+"/"+path)
	}
}

func TestProgramLinksNoTestTools(t *testing.T) {
	for _, linked := range goList(t, ".", "-deps", "./cmd/chord-plugin") {
		if path, isOurs := strings.CutPrefix(linked, module+"/"); isOurs && hasAnyPrefix(path+"/", tooling) {
			t.Errorf("the program links %s, which is for tests", path)
		}
	}
}
